// The Worker of the Durable Objects benchmarks, on Orama and on workerd.
//
//   ?call=METHOD&group=NAME&first=0&count=100        calls one of these objects, chosen at random
//   ?call=METHOD&group=NAME&first=0&count=100&sum    calls all of them, and adds up the results
//   ?call=ping                                       responds without an object
import { DurableObject } from "cloudflare:workers";

const SCHEMA = [
  "CREATE TABLE IF NOT EXISTS items (id INTEGER PRIMARY KEY, label TEXT)",
  "CREATE INDEX IF NOT EXISTS items_by_label ON items (label)",
];
const INSERT = "INSERT INTO items (label) VALUES (?)";
const COUNT = "SELECT count(*) AS total FROM items";

const randomLabel = () => Math.random().toString(36);

export class Database extends DurableObject {
  #hasSchema = false;

  #sql() {
    const { sql } = this.ctx.storage;
    if (!this.#hasSchema) for (const statement of SCHEMA) sql.exec(statement);
    this.#hasSchema = true;
    return sql;
  }

  ping() {
    return "ping";
  }

  async increment() {
    await this.ctx.storage.put("counter", (await this.counter()) + 1);
    return "increment";
  }

  async counter() {
    return (await this.ctx.storage.get("counter")) ?? 0;
  }

  insert() {
    this.#sql().exec(INSERT, randomLabel());
    return "insert";
  }

  rows() {
    return this.#sql().exec(COUNT).one().total;
  }
}

async function run(query, env) {
  const method = query.get("call");
  const group = query.get("group");
  if (group === null) return "ping";
  const first = Number(query.get("first"));
  const count = Number(query.get("count"));
  const call = (offset) => env.DATABASE.get(env.DATABASE.idFromName(`${group}-${first + offset}`))[method]();
  if (!query.has("sum")) return call(Math.floor(Math.random() * count));
  let sum = 0;
  for (let offset = 0; offset < count; offset++) sum += await call(offset);
  return sum;
}

export default {
  async fetch(request, env) {
    return new Response(String(await run(new URL(request.url).searchParams, env)));
  },
};
