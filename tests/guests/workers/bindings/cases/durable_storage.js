// The key-value storage of Durable Objects, and transactions.
import { cloneableValues, describe, fresh, inside, remote, restart, sleep } from "../durable-objects.js";
import { errorClass, fingerprint, generator, KEY_PIECES, outcome, outcomes, pattern } from "../helpers.js";

const putValues = remote(({ storage }) => {
  for (const [at, value] of cloneableValues().entries()) storage.kv.put(`${at}`.padStart(3), value);
});
const listValues = remote(async ({ storage }) => [...(await storage.list()).values()].map((value) => describe(value)));
const entries = remote(({ storage }) => [...storage.kv.list()]);

const putLarge = remote(({ storage }) => {
  for (let at = 0; at < 3; at++) storage.put(`large ${at}`, pattern(2_000_000, at));
  for (let at = 0; at < 2500; at++) storage.put(`small ${at}`, at);
});
const shrink = remote(({ storage }) => storage.put("large 1", pattern(5)));
const readLarge = remote(async ({ storage }) => {
  const large = [...(await storage.list({ prefix: "large" })).values()];
  const small = [...storage.kv.list({ prefix: "small", reverse: true })];
  return [await outcomes(large, fingerprint), small.length, small[0], small.at(-1)];
});

const fill = remote(async ({ storage, sql }) => {
  sql.exec("CREATE TABLE t (a); INSERT INTO t VALUES (1)");
  await storage.put("old", 1);
  await storage.setAlarm(2e12);
});
const clear = remote(async ({ storage, sql }) => {
  await storage.deleteAll();
  storage.kv.put("new", 2);
  sql.exec("CREATE TABLE u (b)");
});
const contents = remote(async ({ storage, sql }) => [
  [...storage.kv.list()],
  sql.exec("SELECT name FROM sqlite_master WHERE name NOT LIKE '\\_cf%' ESCAPE '\\'").toArray(),
  await storage.getAlarm(),
]);

/** Random operations, some of them in nested transactions that may roll back. */
const randomTurn = remote(({ storage, sql }, seed) => {
  const { below, pick, text } = generator(seed);
  const key = () => text(KEY_PIECES, 2);
  const results = [];
  const listOptions = () => ({
    ...pick({}, { start: key() }, { startAfter: key() }),
    ...pick({}, {}, { end: key() }),
    ...pick({}, {}, { prefix: text(KEY_PIECES, 1) }),
    ...pick({}, { limit: 1 + below(5) }),
    reverse: pick(true, false),
  });
  const transaction = () => {
    try {
      storage.transactionSync(() => {
        steps(below(5));
        if (below(2)) throw new Error("roll back");
      });
    } catch (error) {
      results.push(error.message);
    }
  };
  const actions = [
    () => storage.kv.put(key(), below(1000)),
    () => storage.kv.put(key(), below(1000)),
    () => results.push(storage.kv.get(key()) ?? "missing"),
    () => results.push(storage.kv.delete(key())),
    () => results.push([...storage.kv.list(listOptions())]),
    () => sql.exec("INSERT OR REPLACE INTO t VALUES (?, ?)", below(30), "x".repeat(below(5000))),
    () => sql.exec("DELETE FROM t WHERE id = ?", below(30)),
    () => results.push(sql.exec("SELECT count(*), sum(length(text)) FROM t").one()),
    transaction,
  ];
  const steps = (count) => {
    for (let step = 0; step < count; step++) pick(...actions)();
  };
  sql.exec("CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, text TEXT)");
  steps(25);
  return results;
});

export default {
  async "values survive a restart"(env) {
    const stub = fresh(env);
    await putValues(stub);
    return [await listValues(stub), await listValues(await restart(env, stub))].flat();
  },

  "values that cannot be stored": inside(({ storage }) =>
    outcomes([undefined, () => 1, Symbol(), Promise.resolve(), new WeakMap(), pattern(9_000_000)], (value) =>
      errorClass(() => storage.put("key", value)),
    ),
  ),

  "one key and many keys": inside(({ storage }) =>
    outcomes([
      () => storage.get("missing"),
      () => storage.put({ b: 2, a: 1, "a\0b": 3, "": 4, skipped: undefined }),
      async () => [...(await storage.get(["b", "missing", "a", "a\0b"]))],
      () => storage.put(5, "five", { allowUnconfirmed: true }),
      () => storage.get("5", { allowConcurrency: true, noCache: true }),
      () => storage.delete("a"),
      () => storage.delete("a"),
      () => storage.delete(["b", "missing", "b", ""]),
      async () => [...(await storage.list())],
      () => storage.sync(),
    ]),
  ),

  "a stored value is a copy": inside(async ({ storage }) => {
    const value = { count: 1 };
    storage.put("key", value);
    value.count++;
    (await storage.get("key")).count++;
    return storage.get("key");
  }),

  "list options": inside(async ({ storage }) => {
    await storage.put(Object.fromEntries(["", "a", "a/1", "a/2", "b", "\uff5e", "😀"].map((key) => [key, 1])));
    const options = [{}, { start: "a/1" }, { startAfter: "a/1" }, { end: "b" }, { end: "" }, { prefix: "a/" }];
    options.push({ reverse: true, limit: 2 }, { start: "b", end: "a" }, { prefix: "a", start: "b" }, { limit: 0 });
    options.push({ start: "a", startAfter: "a" }, { prefix: "a", end: "a/2", reverse: true }, { prefix: "" });
    return outcomes(options, async (given) => [...(await storage.list(given)).keys()]);
  }),

  async "large values and many keys"(env) {
    const stub = fresh(env);
    await putLarge(stub);
    const before = await readLarge(stub);
    await shrink(stub);
    return [before, await readLarge(await restart(env, stub))];
  },

  async "deleteAll removes keys, tables and the alarm"(env) {
    const stub = fresh(env);
    await fill(stub);
    const before = await contents(stub);
    await clear(stub);
    return [before, await contents(stub), await contents(await restart(env, stub))];
  },

  transactionSync: inside(({ storage }) => {
    const failing = (key) => () => {
      storage.kv.put(key, 1);
      throw new RangeError(key);
    };
    return outcomes([
      () => storage.transactionSync(() => "result"),
      () => storage.transactionSync(failing("outer")),
      () =>
        storage.transactionSync(() => {
          storage.kv.put("kept", 1);
          try {
            storage.transactionSync(failing("inner"));
          } catch {}
          return [...storage.kv.list()];
        }),
      () => [...storage.kv.list()],
    ]);
  }),

  transaction: inside(({ storage, sql }) => {
    sql.exec("CREATE TABLE t (a)");
    const write = async (txn, key) => {
      await txn.put(key, 1);
      await sleep(5);
      sql.exec("INSERT INTO t VALUES (?)", key);
      return txn.get(key);
    };
    return outcomes([
      () => storage.transaction((txn) => write(txn, "committed")),
      () => storage.transaction((txn) => write(txn, "thrown").then(() => Promise.reject(new Error("no")))),
      () => storage.transaction((txn) => write(txn, "rolled back").then(() => txn.rollback())),
      () =>
        storage.transaction((txn) => {
          txn.rollback();
          return txn.get("a");
        }),
      () => storage.transaction(() => outcome(() => storage.deleteAll())),
      () => [[...storage.kv.list()], sql.exec("SELECT a FROM t").toArray()],
    ]);
  }),

  async "generated turns, with restarts"(env, _ctx, seed) {
    let stub = fresh(env);
    const results = [];
    for (let turn = 0; turn < 12; turn++) {
      results.push(...(await randomTurn(stub, seed * 100 + turn)));
      if (turn % 4 === 3) stub = await restart(env, stub);
    }
    return [...results, await entries(stub)];
  },
};
