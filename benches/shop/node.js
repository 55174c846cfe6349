// The shop on Node.js, with prepared statements of better-sqlite3. It takes the port as its argument.
import { serve } from "@hono/node-server";
import Database from "better-sqlite3";
import app from "./app.js";
import schema from "./schema.sql";

const database = new Database("shop.db");
database.pragma("journal_mode = WAL");
database.pragma("synchronous = FULL");
database.exec(schema);

const statements = new Map();

function prepare(sql) {
  if (!statements.has(sql)) statements.set(sql, database.prepare(sql));
  const statement = statements.get(sql);
  return {
    bind: (...args) => ({
      first: async () => statement.get(...args) ?? null,
      all: async () => ({ results: statement.all(...args) }),
      run: async () => ({ meta: statement.run(...args) }),
    }),
  };
}

const env = { DB: { prepare } };
serve({ fetch: (request) => app.fetch(request, env), hostname: "127.0.0.1", port: Number(process.argv[2]) });
