// Counters and ledgers for the tests of clusters. `POST /call` calls any method of any object.
import { DurableObject } from "cloudflare:workers";
import { commitWith } from "orama";

const ALARM_INTERVAL_MS = 300;
/** A large transfer writes this to SQL and to a key, which together exceed a log entry. */
const PADDING_BYTES = 600_000;
const PATTERN_PERIOD = 251;
/** A message may be delivered twice, but a second row in `bookings` is a fault. */
const BOOKING_TABLES = [
  "CREATE TABLE IF NOT EXISTS bookings (ledger NOT NULL, id)",
  "CREATE TABLE IF NOT EXISTS deliveries (ledger, id, PRIMARY KEY (ledger, id))",
];

/** Bytes that depend on their position and on `shift`. */
function pattern(length, shift = 0) {
  const bytes = new Uint8Array(length);
  for (let at = 0; at < PATTERN_PERIOD; at++) bytes[at] = (at + shift) % PATTERN_PERIOD;
  for (let filled = PATTERN_PERIOD; filled < length; filled *= 2) bytes.copyWithin(filled, 0, filled);
  return bytes;
}

/** Compares at least one byte of each database page. Comparing all bytes would be slow. */
function isPattern(bytes, shift = 0) {
  for (let at = 0; at < bytes.length; at += 499) if (bytes[at] !== (at + shift) % PATTERN_PERIOD) return false;
  return true;
}

class Inspectable extends DurableObject {
  instanceId = crypto.randomUUID();

  instance() {
    return this.instanceId;
  }

  version() {
    return this.env.VERSION;
  }

  /** A timer prevents the eviction of an idle object. */
  stayAwake() {
    setInterval(() => {}, 60_000);
  }

  abort() {
    this.ctx.abort("aborted on purpose");
  }

  integrity() {
    return [...this.ctx.storage.sql.exec("PRAGMA integrity_check").raw()].flat();
  }
}

export class Counter extends Inspectable {
  async read() {
    return (await this.ctx.storage.get("count")) ?? 0;
  }

  async increment() {
    const count = (await this.read()) + 1;
    // Only the output gate waits for this write.
    this.ctx.storage.put("count", count);
    return count;
  }

  /** Waits until the request to `gateUrl` ends, and then reveals the count in one way. All but "read" increment it. */
  async reveal(way, gateUrl, reportUrl) {
    await fetch(gateUrl).catch(() => {});
    if (way === "read") return this.read();
    const count = await this.increment();
    if (way === "error") throw new Error(`the count is ${count}`);
    if (way === "fetch") await fetch(reportUrl);
    if (way === "queue") await this.enqueue(reportUrl);
    return count;
  }

  /** The queue's consumer requests the URL. */
  async enqueue(url) {
    await this.env.URLS.send(url);
  }

  /** From now on, an alarm keeps requesting `url`, with the instance as the path. */
  async startAlarms(url) {
    await this.ctx.storage.put("url", url);
    await this.ctx.storage.setAlarm(Date.now());
  }

  async alarm() {
    await fetch(`${await this.ctx.storage.get("url")}/${this.instanceId}`);
    await this.ctx.storage.setAlarm(Date.now() + ALARM_INTERVAL_MS);
  }

  echo(value) {
    return value;
  }

  fetch(request) {
    return new Response(request.body);
  }
}

/** Keeps the same facts in SQL and in keys. It uses no transactions, so they only agree if turns are atomic. */
export class Ledger extends Inspectable {
  constructor(ctx, env) {
    super(ctx, env);
    this.sql = ctx.storage.sql;
    // `id` is not unique, because that would hide a call that ran twice.
    this.sql.exec(`
      CREATE TABLE IF NOT EXISTS entries (position INTEGER PRIMARY KEY, id, account, amount, large);
      CREATE INDEX IF NOT EXISTS entries_by_account ON entries (account);
      CREATE TABLE IF NOT EXISTS padding (data);
      CREATE TABLE IF NOT EXISTS booked (position INTEGER PRIMARY KEY, id);
    `);
  }

  async transfer({ id, from, to, amount, large, booking, doomed }) {
    const { storage } = this.ctx;
    const insert = "INSERT INTO entries (id, account, amount, large) VALUES (?, ?, ?, ?) RETURNING position";
    const book = async (account, change) => {
      const { position } = this.sql.exec(insert, id, account, change, Number(large)).one();
      const key = `balance:${account}`;
      await storage.put(key, ((await storage.get(key)) ?? 0) + change);
      return position;
    };
    await book(from, -amount);
    const position = await book(to, amount);
    if (booking) this.#commitBooking(id, doomed);
    if (!large) return;
    const padding = pattern(PADDING_BYTES, position);
    this.sql.exec("DELETE FROM padding");
    await storage.put("padding", padding);
    this.sql.exec("INSERT INTO padding VALUES (?)", padding.buffer);
  }

  #commitBooking(id, doomed) {
    const ledger = this.ctx.id.toString();
    const { position } = this.sql.exec("INSERT INTO booked (id) VALUES (?) RETURNING position", id).one();
    if (position === 1) commitWith(BOOKING_TABLES);
    const insert = this.env.DB.prepare("INSERT INTO bookings VALUES (?, ?)");
    commitWith(insert.bind(ledger, id));
    commitWith(this.env.BOOKINGS, { ledger, id });
    if (doomed) commitWith(insert.bind(null, id));
  }

  /** Returns the ids of the bookings, of their rows in the database, and of their delivered messages. */
  async bookings() {
    const ids = async (query) => (await this.env.DB.prepare(query).bind(this.ctx.id.toString()).raw()).flat();
    return [
      [...this.sql.exec("SELECT id FROM booked ORDER BY position").raw()].flat(),
      await ids("SELECT id FROM bookings WHERE ledger = ? ORDER BY rowid"),
      await ids("SELECT id FROM deliveries WHERE ledger = ? ORDER BY id"),
    ];
  }

  /** Returns the ids of all transfers in their order, and throws if the ledger is inconsistent. */
  audit() {
    const { kv } = this.ctx.storage;
    const column = (query) => [...this.sql.exec(query).raw()].flat();
    const expectEqual = (subject, left, right) => {
      if (JSON.stringify(left) !== JSON.stringify(right))
        throw new Error(`${subject} differ: ${JSON.stringify(left)} and ${JSON.stringify(right)}`);
    };

    const ids = column("SELECT id FROM entries WHERE amount < 0 ORDER BY position");
    expectEqual("debits and credits", ids, column("SELECT id FROM entries WHERE amount > 0 ORDER BY position"));
    const balances = column("SELECT 'balance:' || account, sum(amount) FROM entries GROUP BY account ORDER BY 1");
    expectEqual("the balances in SQL and in keys", balances, [...kv.list({ prefix: "balance:" })].flat());

    const [position] = column("SELECT max(position) FROM entries WHERE large");
    const paddings = [...column("SELECT data FROM padding"), kv.get("padding")].filter(Boolean);
    const isCurrent = (data) => data.byteLength === PADDING_BYTES && isPattern(new Uint8Array(data), position);
    expectEqual("the paddings and the last large transfer", paddings.map(isCurrent), position ? [true, true] : []);
    return ids;
  }
}

const routes = {
  call: (stub, { method, args }) => stub[method](...args),

  /** Sends a large RPC value there and back, and returns its length. */
  async value(stub, { args: [length] }) {
    const echoed = await stub.echo(pattern(length));
    if (!isPattern(echoed)) throw new Error("the value has changed");
    return echoed.length;
  },

  /** Sends each chunk only after the previous one has come back, so a body that is buffered anywhere hangs. */
  async stream(stub, { args: [chunks, chunkBytes] }) {
    const { readable, writable } = new TransformStream();
    const writer = writable.getWriter();
    const response = stub.fetch("http://object/", { method: "POST", body: readable, duplex: "half" });
    let reader;
    let received = 0;
    for (let sent = 0; sent < chunks * chunkBytes; sent += chunkBytes) {
      writer.write(pattern(chunkBytes, sent));
      reader ??= (await response).body.getReader();
      while (received < sent + chunkBytes) {
        const { value } = await reader.read();
        if (!value || !isPattern(value, received)) throw new Error(`the body is wrong after ${received} bytes`);
        received += value.length;
      }
    }
    writer.close();
    if (!(await reader.read()).done) throw new Error("the body is too long");
    return received;
  },
};

export default {
  async fetch(request, env) {
    const call = await request.json();
    const route = routes[new URL(request.url).pathname.slice(1)];
    try {
      const namespace = env[call.class];
      return Response.json({ value: await route(namespace.get(namespace.idFromName(call.name)), call) });
    } catch (error) {
      return Response.json({ error: error.message, thrown: error.remote === true });
    }
  },

  async queue(batch, env) {
    if (batch.queue === "bookings") {
      const insert = env.DB.prepare("INSERT OR IGNORE INTO deliveries VALUES (?, ?)");
      await env.DB.batch(batch.messages.map(({ body }) => insert.bind(body.ledger, body.id)));
      return;
    }
    for (const message of batch.messages) await fetch(message.body);
  },
};
