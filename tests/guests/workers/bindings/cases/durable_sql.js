// The SQL of Durable Objects.
import { describe, fresh, inside, remote, restart } from "../durable-objects.js";
import { errorClass, outcomes } from "../helpers.js";

const query = remote(({ sql }, text) => sql.exec(text).toArray());
const count = (rows) => `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${rows})`;

const leaveCursorOpen = remote((object) => {
  object.sql.exec("CREATE TABLE t (a)");
  object.sql.exec("INSERT INTO t VALUES (1), (2), (3) RETURNING a").toArray();
  object.cursor = object.sql.exec("SELECT a FROM t");
  object.sql.exec("INSERT INTO t VALUES (4)");
  return object.cursor.next();
});

export default {
  "bound and returned types": inside(({ sql }) => {
    const bytes = new Uint8Array([0, 1, 2, 3]);
    const values = [1, 1.5, -0, NaN, 2 ** 53, "", "é😀", "a\0b", null, undefined, true, {}, [1], 5n];
    values.push(bytes, bytes.buffer, bytes.subarray(1, 3), new ArrayBuffer(0));
    return outcomes(values, (value) => describe(sql.exec("SELECT ?1 AS value, typeof(?1) AS type", value).one()));
  }),

  cursors: inside(({ sql }) => {
    sql.exec("CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO t (name) VALUES ('a'), ('b'), ('c')");
    const all = () => sql.exec("SELECT * FROM t");
    return outcomes([
      () => all().toArray(),
      () => [...all()],
      () => [...all().raw()],
      () => all().raw().toArray(),
      () => all().columnNames,
      () => all().one(),
      () => sql.exec("SELECT * FROM t WHERE id = 9").one(),
      () => sql.exec("SELECT 1 AS a, 2 AS a, 9007199254740993 AS big").one(),
      () => {
        const first = all();
        const second = all();
        return [first.next(), second.next(), first.raw().next(), first.toArray(), first.next(), second.toArray()];
      },
      () => sql.exec("SELECT 1; SELECT ? AS last", 2).toArray(),
      () => sql.exec("SELECT 1 AS a; -- a comment").toArray(),
      () => sql.exec("UPDATE t SET name = 'x' WHERE id < 3 RETURNING id").toArray(),
      () => sql.databaseSize > 0,
    ]);
  }),

  "rows read and written": inside(({ sql }) => {
    sql.exec("CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT)");
    const statements = [
      "INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'c')",
      "INSERT OR IGNORE INTO t VALUES (1, 'a')",
      "UPDATE t SET name = 'x' WHERE id = 2",
      "UPDATE t SET name = 'x' WHERE id = 9",
      "DELETE FROM t WHERE id = 3",
    ];
    const all = () => sql.exec("SELECT * FROM t");
    const rowsRead = (cursor) => cursor.toArray() && cursor.rowsRead;
    return outcomes([...statements.map((text) => () => sql.exec(text).rowsWritten), () => rowsRead(all())]);
  }),

  errors: inside(({ sql }) => {
    sql.exec("CREATE TABLE p (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE CHECK (name <> ''))");
    sql.exec("CREATE TABLE c (p REFERENCES p); INSERT INTO p VALUES (1, 'a')");
    const statements = [
      ["SELEC 1"],
      ["SELECT * FROM missing"],
      ["SELECT missing FROM p"],
      ["INSERT INTO p VALUES (1, 'b')"],
      ["INSERT INTO p VALUES (2, 'a')"],
      ["INSERT INTO p VALUES (2, NULL)"],
      ["INSERT INTO p VALUES (2, '')"],
      ["INSERT INTO c VALUES (7)"],
      ["CREATE TABLE p (a)"],
      ["SELECT ?"],
      ["SELECT ?", 1, 2],
      ["SELECT ?; SELECT 1", 1],
      [""],
      ["BEGIN"],
      ["SAVEPOINT a"],
      ["ATTACH ':memory:' AS other"],
      ["PRAGMA journal_mode = OFF"],
      ["CREATE TEMP TABLE t (a)"],
      ["SELECT json('{')"],
      ["SELECT zeroblob(5000000)"],
    ];
    return outcomes(statements, (args) => sql.exec(...args).toArray());
  }),

  features: inside(({ sql }) =>
    outcomes(
      [
        "CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, doc TEXT, n INTEGER AS (doc ->> 'n')) STRICT",
        `INSERT INTO t (doc) VALUES ('{"n":1}'), ('{"n":2}'), ('{"n":3}') RETURNING id, n`,
        "SELECT n, sum(n) OVER (ORDER BY id) AS total, pow(n, 2) AS square FROM t",
        "SELECT value FROM json_each('[1,2]')",
        "ALTER TABLE t ADD COLUMN extra TEXT DEFAULT 'x'; SELECT name, type FROM pragma_table_info('t')",
        "PRAGMA table_info(t)",
        "PRAGMA foreign_keys",
        "PRAGMA quick_check",
        "DELETE FROM t WHERE n > 1 LIMIT 1; SELECT count(*) AS left FROM t",
        "CREATE VIRTUAL TABLE f USING fts5(text); INSERT INTO f VALUES ('red fox'), ('blue whale')",
        "SELECT highlight(f, 0, '[', ']') AS found FROM f WHERE f MATCH 'fo*' ORDER BY rank",
        "CREATE TABLE log (id); CREATE TRIGGER logs AFTER DELETE ON t BEGIN INSERT INTO log VALUES (old.id); END",
        "CREATE VIEW v AS SELECT count(*) AS n FROM log; DELETE FROM t; SELECT n FROM v",
        "SELECT date('2024-02-29', '+1 year') AS day, unixepoch() > 1700000000 AS now, random() <> random() AS differs",
        `${count(20000)} SELECT count(DISTINCT hex(i)) AS n FROM (SELECT i FROM n ORDER BY -i)`,
      ],
      (text) => sql.exec(text).toArray(),
    ),
  ),

  "deeply nested statements fail cleanly": inside(({ sql }) => {
    const nested = (depth) => `SELECT ${"(SELECT ".repeat(depth)}1${")".repeat(depth)} AS a`;
    const json = (depth) => `SELECT length(json('${"[".repeat(depth)}${"]".repeat(depth)}')) AS a`;
    const statements = [nested(10), nested(2000), `SELECT 1${"+1".repeat(5000)}`, json(900), json(5000), "SELECT 1"];
    const deepInJavaScript = (depth, text) => (depth > 0 ? deepInJavaScript(depth - 1, text) : sql.exec(text).one());
    const calls = [0, 1500].flatMap((depth) => statements.map((text) => () => deepInJavaScript(depth, text)));
    return outcomes(calls, errorClass);
  }),

  "a failed statement changes nothing, and DDL rolls back": inside(({ sql, storage }) => {
    sql.exec("CREATE TABLE t (id INTEGER PRIMARY KEY, text)");
    return outcomes([
      () => sql.exec(`${count(3000)} INSERT INTO t SELECT min(i, 2999), printf('%500s', i) FROM n`),
      () =>
        storage.transactionSync(() => {
          sql.exec(`CREATE TABLE u (a); ${count(3000)} INSERT INTO t SELECT i, printf('%500s', i) FROM n`);
          throw new Error("roll back");
        }),
      () => sql.exec("SELECT * FROM u"),
      () => sql.exec("SELECT count(*) AS n FROM t").one(),
    ]);
  }),

  async "a large table survives a restart"(env) {
    const stub = fresh(env);
    await query(stub, "CREATE TABLE t (id INTEGER PRIMARY KEY, text); CREATE INDEX by_text ON t (text)");
    await query(stub, `${count(4000)} INSERT INTO t SELECT i, printf('%300s', i * 7919 % 4001) FROM n`);
    await query(stub, "DELETE FROM t WHERE id % 3 = 0; INSERT INTO t VALUES (0, zeroblob(2000000))");
    const next = await restart(env, stub);
    return outcomes(["SELECT count(*), sum(length(text)) FROM t", "PRAGMA quick_check"], (text) => query(next, text));
  },

  async "an open cursor does not hold writes back"(env) {
    const stub = fresh(env);
    return [await leaveCursorOpen(stub), await query(await restart(env, stub), "SELECT a FROM t")];
  },
};
