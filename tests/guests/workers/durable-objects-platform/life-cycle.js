// Adds the work that outlives an event, and the faults of a bad release.
import { commitWith } from "orama";
import { Probe, mark } from "./probe.js";

export class LifeCycleProbe extends Probe {
  #kept = [];
  #fetches = 0;

  constructor(ctx, env) {
    super(ctx, env);
    if (env.SECRET === "throwing constructor") throw new Error("planned failure");
    if (env.SECRET === "no alarm handler") this.alarm = undefined;
  }

  /** Saves in a timer, once the test has left the mark `release NAME`. */
  saveLater(name) {
    setTimeout(() => this.hold(name), 1);
  }

  leave(kind) {
    if (kind === "timer") setTimeout(() => {}, 3_600_000);
    else AbortSignal.any([AbortSignal.timeout(3_600_000)]);
  }

  async fetchWithoutReading(url, keeps) {
    const response = await fetch(url, { signal: AbortSignal.timeout(3_600_000) });
    if (keeps) this.#kept.push(response.body.getReader());
    else if (this.#fetches++ % 2) await response.body.getReader().read();
    return response.status;
  }

  /** Each round is a timer that calls the Worker, which calls this object. */
  async pollService(rounds) {
    if (rounds === 0) return void (await mark(this.env, "polled"));
    const body = JSON.stringify({ name: this.ctx.id.name, method: "pollService", args: [rounds - 1] });
    setTimeout(() => this.env.SELF.fetch("http://app/", { method: "POST", body }), 1);
  }

  async insertMark(text) {
    await mark(this.env, text);
  }

  deleteMark(text) {
    this.ctx.storage.kv.put("deleted", text);
    commitWith("DELETE FROM marks WHERE text = ?", text);
  }

  /** Moves the rows of `blobs` to a new table, as the guide does. */
  async rewriteBlobs() {
    this.sql("CREATE TABLE IF NOT EXISTS moved (data BLOB)");
    while (this.sql("SELECT 1 FROM blobs LIMIT 1").length > 0) {
      this.sql("INSERT INTO moved SELECT data FROM blobs ORDER BY rowid LIMIT 1000");
      this.sql("DELETE FROM blobs ORDER BY rowid LIMIT 1000");
      await this.ctx.storage.sync();
    }
    this.sql("DROP TABLE blobs; ALTER TABLE moved RENAME TO blobs");
  }

  /** Rolls back an inner transaction, between writes that commit. */
  undoInsert() {
    this.insertBlobs(1, 1);
    this.ctx.storage.transactionSync(() => {
      this.insertBlobs(100, 3000);
      this.fail("throw");
    });
  }

  /** Drops `blobs` and uses its pages again, in a transaction that is rolled back. */
  undoDrop() {
    this.ctx.storage.transactionSync(() => {
      this.sql("DROP TABLE blobs");
      this.insertBlobs(100, 5000);
      this.fail("throw");
    });
  }

  fetch() {
    const [client, server] = new WebSocketPair();
    this.ctx.acceptWebSocket(server);
    return new Response(null, { status: 101, webSocket: client });
  }

  webSocketMessage(socket, message) {
    const { kv } = this.ctx.storage;
    kv.put("messages", (kv.get("messages") ?? 0) + 1);
    socket.send(`${message.length}`);
  }

  async webSocketClose() {
    await mark(this.env, "closed");
  }
}
