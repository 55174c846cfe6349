import { connect } from "cloudflare:sockets";
import { DurableObject } from "cloudflare:workers";
import { cache, commitWith, invoke, invokeAsync, publish, publishBatch, sql, storage as files } from "orama";

const MB = 1_000_000;
/** More rows than SQLite's cache holds, so that a transaction which changes them all writes pages before its end. */
const ROWS = 400;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const hang = () => sleep(3_600_000);
const numbers = (count) => `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`;

/** Leaves a row in the namespace's database, which a test can see without waking an object. */
export const mark = (env, text) => env.DATA.prepare("INSERT INTO marks VALUES (?)").bind(text).run();

/** The ways in which an event can fail. */
const faults = {
  hang,
  throw() {
    throw new Error("planned failure");
  },
  abort: (ctx) => ctx.abort("planned abort"),
  commitWith: () => commitWith("DELETE FROM missing"),
  /** Running out of memory cannot be caught. */
  trap() {
    try {
      return new Uint8Array(1000 * MB).length;
    } catch {}
  },
  spin() {
    for (;;);
  },
  exhaustMemory() {
    const blocks = [];
    for (;;) blocks.push(new ArrayBuffer(16 * MB));
  },
  /** SQLite ends the transaction itself, so the statement after the error would commit on its own. */
  ignoreRollback({ storage }) {
    storage.transactionSync(() => {
      try {
        storage.sql.exec("INSERT OR ROLLBACK INTO items (id) VALUES (1)");
      } catch {
        storage.sql.exec("DELETE FROM items");
      }
    });
  },
};

export class Probe extends DurableObject {
  #storage = this.ctx.storage;
  #instance = crypto.randomUUID();
  #settings = { release: this.env.RELEASE, secret: this.env.SECRET };

  instance() {
    return this.#instance;
  }

  identity() {
    return { id: `${this.ctx.id}`, name: this.ctx.id.name };
  }

  get(key) {
    return this.#storage.get(key);
  }

  put(key, value) {
    return this.#storage.put(key, value);
  }

  remove(key) {
    return this.#storage.delete(key);
  }

  deleteAll() {
    return this.#storage.deleteAll();
  }

  sql(query, ...args) {
    return this.#storage.sql.exec(query, ...args).toArray();
  }

  async increment() {
    const count = ((await this.#storage.get("count")) ?? 0) + 1;
    await this.#storage.put("count", count);
    return count;
  }

  wait(ms) {
    return sleep(ms);
  }

  fail(fault) {
    return faults[fault](this.ctx);
  }

  /** Passes the call along these objects, and returns their names. */
  async relay([next, ...rest]) {
    return [this.ctx.id.name, ...(next ? await this.env.PROBE.getByName(next).relay(rest) : [])];
  }

  /** Writes one number to a key and to all rows of an indexed table. */
  write(generation) {
    this.#storage.kv.put("generation", generation);
    this.sql("CREATE TABLE IF NOT EXISTS items (id INTEGER PRIMARY KEY, generation INTEGER, padding BLOB)");
    this.sql("CREATE INDEX IF NOT EXISTS by_generation ON items (generation)");
    this.sql(`${numbers(ROWS)} REPLACE INTO items SELECT i, ?, randomblob(900) FROM n`, generation);
  }

  /** Returns the number of the last `write`. Throws if a part of it is missing, or the database is damaged. */
  verify() {
    const generation = this.#storage.kv.get("generation");
    const [{ integrity_check }] = this.sql("PRAGMA integrity_check");
    const [{ found }] = this.sql("SELECT count(*) AS found FROM items WHERE generation = ?", generation);
    if (integrity_check !== "ok" || found !== ROWS)
      throw new Error(`${found} rows of ${generation}: ${integrity_check}`);
    return generation;
  }

  /** Fails after a `write`, within the same turn or transaction. */
  async writeAndFail(generation, scope, fault) {
    const write = () => {
      this.write(generation);
      this.#storage.setAlarm(Date.now() + 3_600_000);
    };
    if (scope === "transaction") {
      return await this.#storage.transaction(async () => {
        write();
        await sleep(1);
        if (fault === "hang") await mark(this.env, "in transaction");
        await this.fail(fault);
      });
    }
    const run = () => {
      write();
      this.fail(fault);
    };
    return scope === "transactionSync" ? this.#storage.transactionSync(run) : run();
  }

  async callPlatformAndAbort() {
    this.#storage.kv.put("before", true);
    mark(this.env, "leak");
    this.env.QUEUE.send("leak");
    this.env.PROBE.getByName("b").instance();
    await null;
    cache.get("leak");
    cache.set("leak", "leaked");
    publish("news", "leak");
    files.put("leak", "leaked");
    invoke("other");
    invokeAsync("other");
    this.ctx.abort("planned abort");
  }

  /** Runs the callback in a method of `ctx` or of its storage. */
  #within(scope, callback) {
    return (scope in this.ctx ? this.ctx : this.#storage)[scope](callback);
  }

  /** The results show that the calls keep their order, and take their arguments at once. */
  async callPlatformIn(scope) {
    const results = await this.#within(scope, () => {
      const bytes = new TextEncoder().encode("first");
      const calls = [cache.set(scope, bytes), cache.get(scope), cache.set(scope, "second"), cache.get(scope)];
      bytes.fill(0);
      return Promise.all([...calls, this.env.QUEUE.send(scope)]);
    });
    return results.filter(Boolean);
  }

  /** Uses one socket within the scope, while the echo of another one arrives. Returns the order of events. */
  async echoIn(scope, address, isOpen) {
    const log = [];
    const echo = async (socket, text) => {
      await socket.writable.getWriter().write(new TextEncoder().encode(text));
      const { value } = await socket.readable.getReader().read();
      log.push(new TextDecoder().decode(value));
      await socket.close();
    };
    const sockets = [connect(address), connect(address)];
    if (isOpen) await Promise.all(sockets.map((socket) => socket.opened));
    const outside = echo(sockets[0], "outside");
    await this.#within(scope, async () => {
      await echo(sockets[1], "inside");
      await sleep(50);
      log.push("end");
    });
    await outside;
    return log;
  }

  keys() {
    return Array.from(this.#storage.kv.list(), ([key]) => key);
  }

  commitWith(statements) {
    commitWith(statements);
  }

  /** Commits a key, a row, a message and any extra statement. Returns the number of such rows afterwards. */
  async book(seat, { padding = 0, extra = [], scope, fault }) {
    const { DATA, QUEUE } = this.env;
    const run = () => {
      this.#storage.kv.put(seat, "x".repeat(padding));
      commitWith(DATA.prepare("INSERT INTO marks VALUES (?)").bind(`row ${seat}`));
      commitWith(QUEUE, `message ${seat}`, { contentType: "text" });
      commitWith(extra);
      if (fault) this.fail(fault);
    };
    if (scope) await this.#within(scope, run);
    else run();
    return DATA.prepare("SELECT count(*) AS found FROM marks WHERE text = ?").bind(`row ${seat}`).first("found");
  }

  commitInEveryForm() {
    const insert = "INSERT INTO marks VALUES (?)";
    commitWith(insert, "text");
    commitWith`INSERT INTO marks VALUES (${"template"})`;
    commitWith([sql(insert, "sql"), this.env.DATA.prepare(insert).bind("prepared")]);
    commitWith(`INSERT INTO marks VALUES ('split'); ${insert}`, "split");
    return this.#storage.deleteAll();
  }

  /** Has an effect right after a `write`, and never replies. */
  async writeAndMark(generation) {
    this.write(generation);
    await mark(this.env, "written");
    await hang();
  }

  /** Writes `count` values of 1 MB in one transaction. */
  putLarge(count, word) {
    const value = word.repeat(Math.ceil(MB / word.length));
    this.#storage.transactionSync(() => {
      for (let number = 0; number < count; number++) this.#storage.kv.put(`large ${number}`, value);
    });
  }

  /** The number of values that `putLarge` has written with this word. */
  countLarge(word) {
    const expected = word.repeat(Math.ceil(MB / word.length));
    let count = 0;
    for (const [, value] of this.#storage.kv.list({ prefix: "large " })) if (value === expected) count++;
    return count;
  }

  insertBlobs(count, bytes) {
    this.sql("CREATE TABLE IF NOT EXISTS blobs (data BLOB)");
    this.sql(`${numbers(count)} INSERT INTO blobs SELECT randomblob(${bytes}) FROM n`);
  }

  /** Adds rows or keys until a write throws, or 20 MB are written. */
  async fill(kind) {
    for (let number = 0; number < 200; number++) {
      if (kind === "rows") this.insertBlobs(1, MB / 10);
      else this.#storage.kv.put(crypto.randomUUID(), "x".repeat(MB / 10));
      await this.#storage.sync();
    }
  }

  /** Sets the alarm, whose first runs fail in these ways. */
  async schedule(delay, plannedFaults = []) {
    if (plannedFaults.length > 0) await this.#storage.put("faults", plannedFaults);
    await this.#storage.setAlarm(Date.now() + delay);
  }

  async hasAlarm() {
    return (await this.#storage.getAlarm()) !== null;
  }

  async alarm({ retryCount }) {
    const [fault, ...rest] = (await this.#storage.get("faults")) ?? [];
    if (fault) await this.#storage.put("faults", rest);
    await mark(this.env, `alarm of ${this.ctx.id.name}, retry ${retryCount}`);
    if (fault) await this.fail(fault);
  }

  /** Runs until the test leaves the mark `release NAME`. Returns the settings that the constructor saw. */
  async hold(name) {
    await mark(this.env, `holding ${name}`);
    const release = this.env.DATA.prepare("SELECT 1 FROM marks WHERE text = ?").bind(`release ${name}`);
    while (!(await release.first())) await sleep(50);
    await this.#storage.put("released", name);
    return this.#settings;
  }

  async afterHold() {
    return { ...this.#settings, released: await this.#storage.get("released") };
  }

  log(count) {
    for (let line = 0; line < count; line++) console.log(`line ${line}`);
  }

  async publish(batches, size) {
    const messages = Array.from({ length: size }, () => ({ topic: "news", data: "text" }));
    for (let batch = 0; batch < batches; batch++) await publishBatch(messages);
  }

  hoard() {
    const block = new Uint8Array(16 * MB);
    setInterval(() => block[0]++, 60_000);
  }

  unsupported(feature) {
    const uses = {
      result: () => () => {},
      facets: () => this.ctx.facets.get("name", () => ({})),
      container: () => this.ctx.container.start(),
      bookmark: () => this.#storage.getCurrentBookmark(),
    };
    return uses[feature]();
  }
}
