// Asynchronous SQL. The input names the case.
import { db, invoke, publish, sql } from "orama";

const numbers = (count) =>
  `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT ${count}) SELECT x FROM c`;
const add = (text) => db.exec("INSERT INTO log VALUES(?)", text);
const log = async () => (await db.first("SELECT group_concat(text, '') AS text FROM log")).text;

const cases = {
  log,

  async order(DB) {
    db.exec("CREATE TABLE log(text UNIQUE)");
    const read = () => DB.prepare("SELECT group_concat(text, '') AS text FROM log").first("text");
    const before = log();
    add("a");
    const between = read();
    DB.prepare("INSERT INTO log VALUES('b')").run();
    const duplicate = add("a").catch((error) => [error.code, error.index ?? null]);
    db.transaction(sql`INSERT INTO log VALUES('c')`);
    const announced = db.execAndPublish("log", "", "UPDATE log SET text = 'C' WHERE text = 'c'");
    return [await before, await between, await duplicate, (await announced).results[0].rowsAffected];
  },

  // The query never ends, and is cancelled with the invocation.
  async meanwhile(_DB, url) {
    let ended = false;
    const end = () => (ended = true);
    db.first(`SELECT count(*) FROM (${numbers(-1)})`).then(end, end);
    await new Promise((resolve) => setTimeout(resolve, 5));
    return [await (await fetch(url)).text(), ended];
  },

  // Cheap reads end at once, and must still let a timer fire.
  async polling(DB) {
    const read = () => DB.prepare("SELECT 1 AS n").first("n");
    for (let run = 0; run < 100; run++) await read();
    let fired = false;
    setTimeout(() => (fired = true), 5);
    while (!fired) await read();
    return fired;
  },

  // A write runs exactly once although no descriptor is free.
  async crowded(_DB, url) {
    await db.exec("CREATE TABLE once(n)");
    const controller = new AbortController();
    const fetches = Array.from({ length: 1001 }, () => fetch(url, { signal: controller.signal }).catch((e) => e.name));
    const tooMany = await fetches.at(-1);
    await db.exec("INSERT INTO once VALUES(1)");
    controller.abort();
    return [tooMany, await db.query("SELECT n FROM once")];
  },

  // More reads than the queue holds.
  async many(DB) {
    const reads = Array.from({ length: 1200 }, (_, n) => DB.prepare("SELECT ? AS n").bind(n).first("n"));
    return (await Promise.all(reads)).every((value, n) => value === n);
  },

  // A read that fails, or has more rows than combined reads may have, does not affect the others.
  together: () =>
    Promise.all(
      ["SELECT 1", "SELECT nothing", numbers(10_001), numbers(2)].map((text) =>
        db.query(text).then(
          (rows) => rows.length,
          (error) => error.code,
        ),
      ),
    ),

  // The read that finds the queue empty takes a shortcut. It must not see a later write, nor settle after it.
  async leading(DB) {
    const settled = [];
    const run = (text) =>
      DB.prepare(text)
        .raw()
        .then(
          (rows) => settled.push(rows.length),
          (error) => settled.push(error.name),
        );
    await DB.exec("CREATE TABLE led(n)");
    await Promise.all(["SELECT n FROM led", "INSERT INTO led VALUES(1), (2) RETURNING n"].map(run));
    await Promise.all(["SELECT nothing", "SELECT 1"].map(run));
    // It has too many rows for a batch, and is retried alone.
    await Promise.all([`SELECT x FROM (${numbers(10_001)})`, "SELECT 1"].map(run));
    return settled;
  },

  async effects() {
    let written = 0;
    for (const text of "de") add(text).then(() => written++);
    await publish("log", "");
    // Only microtasks, in which no operation can end.
    for (let turn = 0; turn < 10; turn++) await null;
    for (const text of "fg") add(text);
    return [written, await invoke("sql", { name: "log" })];
  },

  throws() {
    for (const text of "hai") add(text);
    throw new Error("on purpose");
  },
};

export default ({ name, url }, env) => cases[name](env.DB, url);
