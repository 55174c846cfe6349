// The shop on workerd. The database is in a Durable Object, and each statement is one call to it.
import { DurableObject } from "cloudflare:workers";
import app from "./app.js";
import schema from "./schema.sql";

export class Database extends DurableObject {
  constructor(ctx, env) {
    super(ctx, env);
    ctx.blockConcurrencyWhile(async () => {
      if (await ctx.storage.get("created")) return;
      ctx.storage.sql.exec(schema);
      await ctx.storage.put("created", true);
    });
  }

  query(sql, args) {
    return this.ctx.storage.sql.exec(sql, ...args).toArray();
  }

  execute(sql, args) {
    return this.ctx.storage.sql.exec(sql, ...args).rowsWritten;
  }
}

let id;

export default {
  fetch(request, env, ctx) {
    let stub;
    const database = () => (stub ??= env.DATABASE.get((id ??= env.DATABASE.idFromName("shop"))));
    const prepare = (sql) => ({
      bind: (...args) => ({
        first: async () => (await database().query(sql, args))[0] ?? null,
        all: async () => ({ results: await database().query(sql, args) }),
        run: async () => ({ meta: { changes: await database().execute(sql, args) } }),
      }),
    });
    return app.fetch(request, { DB: { prepare } }, ctx);
  },
};
