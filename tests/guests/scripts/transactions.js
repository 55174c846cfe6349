// Interactive transactions of `db` and `env.DB`. The input names a case, and its argument.
import { cache, db, invoke } from "orama";

const pause = (millis) => new Promise((resolve) => setTimeout(resolve, millis));
const failure = (error) => `${error.code}: ${error.message}`;
const counter = async (from = db) => (await from.first("SELECT n FROM counter")).n;

/** Waits until the test opens its gate, and calls `meanwhile` in between. */
async function gate(meanwhile) {
  const ticket = await cache.add("arrived", 1);
  while ((await cache.add("released", 0)) < ticket) await Promise.all([pause(20), meanwhile?.()]);
}

const increment = (between) =>
  db.transaction(async (tx) => {
    const n = (await counter(tx)) + 1;
    await between?.(tx);
    await tx.exec`UPDATE counter SET n = ${n}`;
    return n;
  });

/** What Drizzle's driver for D1 does. */
async function onBinding(DB, work) {
  await DB.prepare("/* app */ begin").run();
  try {
    await work();
    await DB.prepare("commit").run();
  } catch (error) {
    await DB.prepare("rollback").run();
    throw error;
  }
}

async function incrementOnBinding(DB) {
  const n = await DB.prepare("SELECT n FROM counter").first("n");
  await DB.prepare("UPDATE counter SET n = ?")
    .bind(n + 1)
    .run();
}

const repeat = (count, statement) =>
  db.transaction(async (tx) => {
    for (let done = 0; done < count; done++) await tx.exec(statement);
  });

const nextInvocation = Promise.withResolvers();

const cases = {
  increment: () => increment(),
  idle: () => increment(() => gate()),
  // The gate is in the cache, which may not survive the member that the test kills.
  "until a note": () =>
    increment(async () => {
      await cache.add("arrived", 1);
      while (!(await db.first("SELECT 1 FROM notes").catch(() => null))) await pause(20);
    }),
  busy: () => increment((tx) => gate(() => tx.query("SELECT 1"))),
  "read only": () =>
    db.transaction(
      async (tx) => {
        const before = await counter(tx);
        await gate();
        return [before, await counter(tx)];
      },
      { readOnly: true },
    ),
  "without the lock": () =>
    increment(async () => {
      await db.exec("INSERT INTO notes VALUES ('outside')");
      await gate();
    }),
  "write outside": () => increment(() => db.exec("INSERT INTO notes VALUES ('outside')")),
  "call a writer": () => increment(() => invoke("script", { name: "note" })),
  note: () => db.exec("INSERT INTO notes VALUES ('called')").then(() => null),
  nested: () => increment(() => increment()),
  "leave open": (DB) => DB.exec("BEGIN\nUPDATE counter SET n = -1").then(() => null),
  "commit inside": () => increment((tx) => tx.exec("UPDATE counter SET n = -1; COMMIT")),
  "resume later": async (DB) => {
    await DB.prepare("BEGIN").run();
    nextInvocation.promise.then(() => DB.prepare("UPDATE counter SET n = -1").run());
  },
  "wake up": async () => {
    nextInvocation.resolve();
    await pause(1);
    return counter();
  },
  // With a call for each statement, a busy machine would reach the time limit first. 2,001 is 23 times 87.
  statements: (_, count) => repeat(23, "SELECT 1;".repeat(count / 23)),
  pages: (_, count) => repeat(count, "INSERT INTO notes VALUES (zeroblob(1000000))"),

  async parallel(DB) {
    const onDb = Array.from({ length: 5 }, () => increment(() => pause(1)));
    const onD1 = Array.from({ length: 5 }, () => onBinding(DB, () => incrementOnBinding(DB)));
    await Promise.all([...onDb, ...onD1]);
    return counter();
  },

  async errors() {
    const seen = [];
    await increment(() => Promise.reject(new Error("thrown"))).catch((error) => seen.push(error.message));
    await db.transaction((tx) => void tx.exec("SELEC").catch(() => {})).catch((error) => seen.push(error.code));
    let escaped;
    await increment(async (tx) => {
      escaped = tx;
      await tx.exec("SELEC").catch((error) => seen.push(error.code));
      seen.push((await tx.first`SELECT ${new Uint8Array([7])} AS b`).b[0]);
    });
    await escaped.exec("UPDATE counter SET n = -1").catch((error) => seen.push(error.code));
    return [...seen, await counter()];
  },

  async binding(DB) {
    const seen = [];
    await onBinding(DB, async () => {
      await incrementOnBinding(DB);
      seen.push(await DB.prepare("SELECT n FROM counter").first("n"), await counter());
      const batch = ["UPDATE counter SET n = -1", "INSERT INTO child VALUES (NULL)"].map((sql) => DB.prepare(sql));
      await DB.batch(batch).catch(() => seen.push("batch failed"));
    });
    // The rollback after the failed commit must not end the transaction that waits behind it.
    const orphan = onBinding(DB, () => DB.prepare("INSERT INTO child VALUES (7)").run());
    const results = await Promise.allSettled([orphan, onBinding(DB, () => incrementOnBinding(DB))]);
    return [...seen, ...results.map((it) => it.reason?.message.includes("FOREIGN KEY") ?? it.status), await counter()];
  },

  random: () =>
    db.transaction(async (tx) => {
      await tx.exec("SAVEPOINT a; DELETE FROM counter; ROLLBACK TO a");
      await tx.exec("SELEC").catch(() => {});
      return (await tx.first("INSERT INTO notes VALUES (hex(randomblob(8)) || unixepoch('subsec')) RETURNING *")).text;
    }),

  "start-up migration": () =>
    db.transaction(async (tx) => {
      await tx.exec("CREATE TABLE IF NOT EXISTS users(id INTEGER PRIMARY KEY)");
      const columns = await tx.query("PRAGMA table_info(users)");
      if (columns.some((column) => column.name === "email")) return "current";
      await tx.exec("ALTER TABLE users ADD email; CREATE INDEX by_email ON users(email)");
      return "migrated";
    }),
};

export default {
  async fetch(request, env) {
    const { name, argument } = await request.json();
    return Response.json((await cases[name](env.DB, argument).catch(failure)) ?? null);
  },
};
