// `DELETE` and `UPDATE` with `LIMIT`.
import { generator } from "../helpers.js";

/** Runs a statement on a new table. @param {any} db @param {string} sql @param {unknown[]} args */
async function effect(db, sql, ...args) {
  const setup = [
    "DROP TABLE IF EXISTS tasks",
    'CREATE TABLE tasks (id INTEGER PRIMARY KEY, n INTEGER, "limit" TEXT)',
    "CREATE INDEX tasks_n ON tasks (n)",
    "INSERT INTO tasks (n) VALUES (3), (1), (NULL), (4), (1), (5), (9), (2)",
  ];
  await db.batch(setup.map((text) => db.prepare(text)));
  const statement = db.prepare(sql).bind(...args);
  const { results, meta } = await statement.all();
  return [sql, results, meta.changes, await db.prepare("SELECT * FROM tasks").raw()];
}

export default {
  async "forms that applications and ORMs write"({ DATA }) {
    const results = [];
    for (const statement of [
      ["DELETE FROM tasks LIMIT 2;"],
      ["DELETE FROM tasks WHERE n < ? LIMIT 1 -- the rest follows", 3],
      ['delete from "tasks" where "tasks"."n" > ? returning "id", "n" order by "tasks"."n" desc limit ?', 1, 2],
      ['update "tasks" set "limit" = ? where "tasks"."n" = ? returning "id" order by "tasks"."id" limit ?', "a", 1, 1],
      ['delete from "tasks" where "n" is not null order by "n", "id" limit ?', 3],
      ["UPDATE tasks SET n = ?3 RETURNING id + ?1 AS next ORDER BY id DESC LIMIT ?2", 10, 2, 0],
      ["WITH low AS (SELECT ? AS n) DELETE FROM tasks WHERE n > (SELECT n FROM low) ORDER BY n LIMIT 1, 2", 1],
      ["UPDATE OR IGNORE main.tasks SET id = 1, n = (SELECT max(n) FROM tasks LIMIT 1) ORDER BY id LIMIT 2"],
      ["DELETE FROM tasks AS t INDEXED BY tasks_n WHERE t.n > 1 ORDER BY t.n LIMIT (SELECT count(*) / 4 FROM tasks)"],
    ])
      results.push(await effect(DATA, ...statement));
    return results;
  },

  async "a full-text table"({ DATA }) {
    await DATA.exec("CREATE VIRTUAL TABLE task_words USING fts5(text)");
    await DATA.exec("INSERT INTO task_words VALUES ('a b'), ('b'), ('b c'), ('c')");
    await DATA.exec("DELETE FROM task_words WHERE task_words MATCH 'b' ORDER BY rowid DESC LIMIT 2");
    return DATA.prepare("SELECT text FROM task_words").raw();
  },

  async "generated statements"({ DATA }, _, seed) {
    const { pick, below } = generator(seed);
    const results = [];
    while (results.length < 15) {
      const sql = [
        pick("DELETE FROM tasks", "UPDATE tasks SET n = n + ?", "WITH x AS (SELECT ?) UPDATE tasks AS t SET n = 0"),
        pick("", "WHERE n > ? OR id = ?", "WHERE n IS DISTINCT FROM ?"),
        pick("", "RETURNING *", "RETURNING id * ? AS product"),
        pick("ORDER BY id DESC", "ORDER BY abs(n - ?) NULLS LAST, id"),
        pick("LIMIT ?", "LIMIT ? OFFSET ?", "LIMIT ?, ?", "LIMIT -1 OFFSET ?"),
      ].join(" ");
      results.push(await effect(DATA, sql, ...sql.match(/\?/g).map(() => below(5))));
    }
    return results;
  },
};
