// The transactions of the workloads in tests/src/sql/interactive. Each adds what it reads to `seen`.
import { db } from "orama";

/** The errors that a fault can cause. */
const TRANSIENT = ["UNAVAILABLE", "DEADLINE_EXCEEDED", "STORAGE_QUOTA_EXCEEDED"];
const ROLL_BACK = new Error("the test asked for a rollback");

const works = {
  async lists(sql, seen, { steps }) {
    for (const { key, element } of steps) {
      if (element) {
        await sql`INSERT INTO tx_lists VALUES (${key}, ${`${element} `}) ON CONFLICT DO UPDATE SET v = v || excluded.v`;
        seen.push(null);
      } else {
        const [row] = await sql`SELECT v FROM tx_lists WHERE k = ${key}`;
        seen.push(row?.v ?? "");
      }
    }
  },

  async transfer(sql, seen, { id, source, target, amount }) {
    await works.audit(sql, seen, { accounts: [source, target] });
    const [from, to] = seen;
    const moved = Math.min(amount, from);
    await sql`UPDATE tx_accounts SET balance = ${from - moved} WHERE id = ${source}`;
    await sql`UPDATE tx_accounts SET balance = ${to + moved} WHERE id = ${target}`;
    await sql`INSERT INTO tx_transfers VALUES (${id}, ${source}, ${target}, ${moved}, 1)
      ON CONFLICT DO UPDATE SET times = times + 1`;
  },

  async audit(sql, seen, { accounts }) {
    for (const id of accounts) {
      const [row] = await sql`SELECT balance FROM tx_accounts WHERE id = ${id}`;
      seen.push(row.balance);
    }
  },

  /** A doctor returns, or leaves if the other is present. */
  async shift(sql, seen, { doctor }) {
    const [own] = await sql`SELECT is_away FROM tx_doctors WHERE id = ${doctor}`;
    const [other] = await sql`SELECT is_away FROM tx_doctors WHERE id = ${1 - doctor}`;
    const away = own.is_away + other.is_away;
    seen.push(away);
    await sql`UPDATE tx_doctors SET is_away = ${away === 0 ? 1 : 0} WHERE id = ${doctor}`;
  },

  /** Books an hour if no booking overlaps it, and otherwise cancels the first that does. */
  async book(sql, seen, { id, minute }) {
    const bookings = await sql`SELECT id FROM tx_bookings WHERE minute > ${minute - 60} AND minute < ${minute + 60}`;
    seen.push(bookings.length);
    if (bookings.length === 0) await sql`INSERT INTO tx_bookings VALUES (${id}, ${minute})`;
    else await sql`DELETE FROM tx_bookings WHERE id = ${bookings[0].id}`;
  },
};

function endingOf(error, mayHaveWritten) {
  if (error === ROLL_BACK) return "rolled_back";
  if (error.outcomeUnknown) return mayHaveWritten ? "unknown" : "rejected";
  if (!TRANSIENT.includes(error.code)) return { unexpected: `${error.code}: ${error.message}` };
  return error.message.includes("conflicts") ? "conflict" : "rejected";
}

async function run({ work, mode, rolls_back, pause_millis }) {
  const seen = [];
  let mayHaveWritten = mode === "no_transaction";
  let mustRelease = mode === "unlocked";
  const statementsOn =
    (connection) =>
    async (strings, ...args) => {
      const isRead = strings[0].startsWith("SELECT");
      const result = await (isRead ? connection.query(strings, ...args) : connection.exec(strings, ...args));
      // A write outside the transaction releases its lock.
      if (mustRelease) await db.exec("UPDATE tx_unrelated SET n = n + 1");
      mustRelease = false;
      if (pause_millis > 0) await new Promise((resolve) => setTimeout(resolve, pause_millis));
      return result;
    };
  const callback = async (connection) => {
    await works[work.name](statementsOn(connection), seen, work);
    if (rolls_back) throw ROLL_BACK;
    mayHaveWritten = true;
  };
  try {
    if (mode === "no_transaction") await callback(db);
    else await db.transaction(callback, { readOnly: mode === "read_only" });
    return { ending: "committed", seen };
  } catch (error) {
    return { ending: endingOf(error, mayHaveWritten), seen };
  }
}

export default {
  fetch: async (request) => Response.json(await run(await request.json())),
};
