// Uses `env.DB`, and returns what differs from Cloudflare D1. On workerd, the result is an empty list too.

const failure = async (run) => {
  try {
    await run();
  } catch (error) {
    return error.message;
  }
};

async function check(DB, same) {
  const created = await DB.exec(
    "CREATE TABLE items(id INTEGER PRIMARY KEY, name TEXT UNIQUE, data)\n\nCREATE INDEX by_data ON items(data);",
  );
  same("exec", created.count, 2);

  const insert = DB.prepare("INSERT INTO items(name, data) VALUES(?, ?) RETURNING id, data");
  const inserted = await insert.bind("blob", Uint8Array.of(9, 0, 255).subarray(1)).all();
  same("RETURNING", [inserted.success, inserted.results], [true, [{ id: 1, data: [0, 255] }]]);
  same("meta", [inserted.meta.changes, inserted.meta.last_row_id, inserted.meta.changed_db], [1, 1, true]);
  same("run", (await DB.prepare("SELECT name FROM items").run()).results, [{ name: "blob" }]);

  const values = [
    null,
    true,
    0.1,
    2 ** 53 - 1,
    2 ** 62,
    1e20,
    Number.NaN,
    "AP8=",
    '{"blob":""}',
    [1],
    new ArrayBuffer(0),
  ];
  const echoed = await DB.prepare(`SELECT ${values.map(() => "?")}`)
    .bind(...values)
    .raw();
  same("values", echoed, [[null, 1, 0.1, 2 ** 53 - 1, 2 ** 62, 1e20, null, "AP8=", '{"blob":""}', [1], []]]);
  // Each kind of token that the engine reads itself or leaves to QuickJS, in a row that is too long for one allocation.
  const texts = ["", "é", "€😀", "\\", '"', '\\"}', "a\n\u0001é", "],}", "null", "1"];
  const tokens = [0, -1, -0.5, 999_999_999, 2 ** 31, 2 ** 32 + 1, 1e-7, 1e300, ...texts];
  const named = DB.prepare(`SELECT ${tokens.map((_, at) => `? AS "é""${at}"`)}`).bind(...tokens);
  same("tokens", (await named.all()).results, [Object.fromEntries(tokens.map((token, at) => [`é"${at}`, token]))]);
  let seed = 1;
  const below = (limit) => {
    seed = (seed * 48_271) % (2 ** 31 - 1);
    return seed % limit;
  };
  const generators = [
    () => null,
    () => below(10 ** below(10)),
    () => (below(2001) - 1000) * 10 ** below(12) + 0.25,
    () => Array.from({ length: below(5) }, () => texts[below(texts.length)]).join(""),
  ];
  for (let round = 0; round < 40; round++) {
    const row = Array.from({ length: 1 + below(40) }, () => generators[below(generators.length)]());
    const twice = DB.prepare(`SELECT ${row.map(() => "?")} FROM (VALUES (1), (2))`).bind(...row);
    same(`generated row ${round}`, await twice.raw(), [row, row]);
  }
  const exact = DB.prepare("SELECT CAST(CAST(? AS INTEGER) AS TEXT) AS text").bind(2 ** 62);
  same("large integer", await exact.first("text"), "4611686018427387904");

  const columns = 'SELECT name AS b, id AS "1", 2 AS b FROM items WHERE id = ?';
  same("raw", await DB.prepare(columns).bind(1).raw({ columnNames: true }), [
    ["b", "1", "b"],
    ["blob", 1, 2],
  ]);
  same("no rows", await DB.prepare(columns).bind(0).raw({ columnNames: true }), [["b", "1", "b"]]);
  same(
    "first",
    [await DB.prepare(columns).bind(1).first(), await exact.bind(null).first("text")],
    [{ 1: 1, b: 2 }, null],
  );
  same("no first", await DB.prepare(columns).bind(0).first("b"), null);
  same("all", (await DB.prepare(columns).bind(1).all()).results, [{ 1: 1, b: 2 }]);
  same("__proto__", Object.keys(await DB.prepare("SELECT 1 AS __proto__").first()), ["__proto__"]);

  const count = DB.prepare("SELECT count(*) AS n FROM items");
  const batch = await DB.withSession().batch([insert.bind("a", 1), count]);
  same("batch", [batch[0].meta.last_row_id, batch[1].results], [2, [{ n: 2 }]]);
  const withInsert = "WITH new(name) AS (VALUES('b')) INSERT INTO items(name) SELECT name FROM new";
  same("WITH that writes", (await DB.prepare(withInsert).run()).meta.changes, 1);
  const several = await DB.prepare("DELETE FROM items WHERE name = 'b'; SELECT ? AS a").bind(";").all();
  same("several statements", [several.meta.changes, several.results], [1, [{ a: ";" }]]);

  for (const [run, message] of [
    [
      () => DB.batch([insert.bind("c", 1), insert.bind("a", 1)]),
      "D1_ERROR: UNIQUE constraint failed: items.name: SQLITE_CONSTRAINT (extended: SQLITE_CONSTRAINT_UNIQUE)",
    ],
    [() => DB.prepare("SELECT * FROM nowhere").all(), "D1_ERROR: no such table: nowhere: SQLITE_ERROR"],
    [() => DB.prepare("SELECT ?").all(), "D1_ERROR: Wrong number of parameter bindings for SQL query."],
    [() => DB.batch([]), "D1_ERROR: No SQL statements detected."],
    [() => count.first("m"), "D1_COLUMN_NOTFOUND: Column not found (m)"],
    [() => insert.bind(undefined), "D1_TYPE_ERROR: Type 'undefined' not supported for value 'undefined'"],
    [() => insert.bind(1n), "D1_TYPE_ERROR: Type 'bigint' not supported for value '1'"],
    [() => insert.bind({}), "D1_TYPE_ERROR: Type 'object' not supported for value '[object Object]'"],
    [
      () => DB.exec("DELETE FROM nowhere"),
      "D1_EXEC_ERROR: Error in line 1: DELETE FROM nowhere: no such table: nowhere: SQLITE_ERROR",
    ],
  ])
    same("error", await failure(run), message);
  same("rolled back", await count.first("n"), 2);

  // What kysely and drizzle-kit ask about every table. D1's own tables are the ones that start with `_cf_`.
  const described = async (pragma) => {
    const from = `sqlite_master m, pragma_${pragma}(m.name) p WHERE m.type = 'table' AND m.name NOT GLOB '_cf_*'`;
    return (await DB.prepare(`SELECT p.name FROM ${from} ORDER BY 1`).raw()).flat();
  };
  same("table_info", await described("table_info"), ["data", "id", "name"]);
  same("index_list", await described("index_list"), ["by_data", "sqlite_autoindex_items_1"]);
  const [info] = await DB.batch([DB.prepare("PRAGMA table_xinfo(items)"), count]);
  same("PRAGMA in a batch", info.results.length, 3);
  await DB.exec("DROP TABLE items");
}

export default {
  async fetch(_request, env) {
    if (typeof env.DB === "string") return Response.json(env.DB);
    const differences = [];
    await check(env.DB, (what, actual, expected) => {
      if (JSON.stringify(actual) !== JSON.stringify(expected)) differences.push({ what, actual, expected });
    });
    return Response.json(differences);
  },
};
