// The work of function.go on workerd, which has no pub/sub. The database is in a Durable Object.
import { DurableObject } from "cloudflare:workers";

export class Database extends DurableObject {
  /** @param {string} sql @param {string[]} args */
  run(sql, ...args) {
    return this.ctx.storage.sql.exec(sql, ...args).toArray();
  }
}

export default {
  /** @param {Request} request @param {any} env */
  async fetch(request, env) {
    const input = await request.json();
    if (Array.isArray(input)) return Response.json(input.sort((a, b) => (a.callee < b.callee ? -1 : 1)));
    if (!input.topic) return Response.json({ result: "Hello!" });
    const database = env.DATABASE.getByName("calls");
    if (input.topic === "setup") return Response.json(await database.run(input.data));
    const { callee, caller } = input.data;
    const [{ platform }] = await database.run("SELECT token, platform FROM devices WHERE owner = ?", callee);
    if (input.topic === "write") await database.run("INSERT INTO calls VALUES (?, ?)", callee, caller);
    return Response.json({ callee, platform });
  },
};
