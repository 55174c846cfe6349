// kysely, kysely-d1: create a table, insert, update and select
import { Kysely } from "kysely";
import { D1Dialect } from "kysely-d1";

export default {
  async fetch(_request, env) {
    const db = new Kysely({ dialect: new D1Dialect({ database: env.DB }) });
    await db.schema
      .createTable("kv")
      .addColumn("key", "text", (c) => c.primaryKey())
      .addColumn("value", "integer")
      .execute();
    const inserted = await db
      .insertInto("kv")
      .values([
        { key: "a", value: 1 },
        { key: "b", value: 2 },
      ])
      .executeTakeFirst();
    const updated = await db.updateTable("kv").set({ value: 3 }).where("key", "=", "b").executeTakeFirst();
    const rows = await db.selectFrom("kv").selectAll().orderBy("value", "desc").execute();
    return Response.json([`${inserted.insertId}`, `${updated.numUpdatedRows}`, rows]);
  },
};
