// Random programs of storage calls, alarms, timers, aborts and evictions.
import { again, constructors, fresh, inside, remote, restart, sleep, until } from "../durable-objects.js";
import { generator, outcome } from "../helpers.js";

const FAR_FUTURE = 4e12;
/** Both platforms evict an object after 10 idle seconds. */
const EVICTION_MS = 11_000;
const TABLES = `CREATE TABLE IF NOT EXISTS parents (id INTEGER PRIMARY KEY);
  CREATE TABLE IF NOT EXISTS children (parent REFERENCES parents)`;

const steps = {
  put: ({ storage }, n) => storage.put(`key ${n % 4}`, n),
  delete: ({ storage }, n) => storage.delete(`key ${n % 4}`),
  insert: ({ sql }, n) => void sql.exec(`${TABLES}; INSERT OR IGNORE INTO parents VALUES (${n})`),
  insertChildFirst(object, n) {
    object.sql.exec(`${TABLES}; PRAGMA defer_foreign_keys = ON; INSERT INTO children VALUES (${n})`);
    steps.insert(object, n);
  },
  setAlarm: ({ storage }, n) => storage.setAlarm(FAR_FUTURE + n),
  deleteAlarm: ({ storage }) => storage.deleteAlarm(),
  getAlarm: ({ storage }) => storage.getAlarm(),
  deleteAll: ({ storage }) => storage.deleteAll(),
  rollBack: (object, n) =>
    outcome(() =>
      object.storage.transactionSync(() => {
        steps.put(object, n);
        steps.insert(object, n);
        throw new Error("rolled back");
      }),
    ),
  timer: (object, n) => new Promise((resolve) => setTimeout(() => resolve(steps.put(object, n)), 1)),
};

async function perform(object, program, ending) {
  const results = [];
  for (const [step, n] of program) results.push((await steps[step](object, n)) ?? null);
  if (ending === "abort") object.ctx.abort("aborted");
  if (ending === "throw") throw new Error("thrown");
  return results;
}

constructors.program = (object) => {
  object.onAlarm = async () => {
    const results = await perform(object, object.storage.kv.get("program"));
    await object.storage.put("finished", results);
  };
};

const inCall = remote(perform);
const inTimer = remote((object, program) => {
  setTimeout(async () => object.storage.put("finished", await perform(object, program)), 1);
});
const inAlarm = remote(({ storage }, program) => {
  storage.kv.put("program", program);
  return storage.setAlarm(Date.now() + 1);
});
const takeResults = remote(({ storage: { kv } }) => {
  const results = kv.get("finished");
  if (results) kv.delete("finished");
  return results;
});
const readAll = remote(async ({ storage, sql }) => [
  [...storage.kv.list({ prefix: "key" })],
  await storage.getAlarm(),
  await outcome(() => [...sql.exec("SELECT id FROM parents UNION ALL SELECT parent FROM children").raw()].flat()),
]);

async function runPrograms(env, seed, evicts) {
  const { below, pick } = generator(seed);
  const history = [];
  let stub = fresh(env, "program");
  for (let round = 0; round < 12; round++) {
    if (evicts && round === 6) await sleep(EVICTION_MS);
    const program = Array.from({ length: 1 + below(5) }, () => [pick(...Object.keys(steps)), below(100)]);
    const way = pick("return", "throw", "abort", "abort", "timer", "alarm");
    const start = { timer: inTimer, alarm: inAlarm }[way];
    const results = start
      ? await start(stub, program).then(() => until(() => takeResults(stub)))
      : await outcome(() => inCall(stub, program, way));
    stub = again(env, stub);
    history.push([way, program.join(" "), results, await readAll(stub)]);
  }
  return history;
}

/** Like many libraries, it sets an alarm unless there is one. */
constructors.ensuring = (object) => {
  const { ctx, storage } = object;
  storage.kv.put("constructor", "ensuring");
  ctx.blockConcurrencyWhile(async () => {
    if ((await storage.getAlarm()) === null) await storage.setAlarm(FAR_FUTURE);
  });
  object.onAlarm = async () => object.env.KV.put(`${ctx.id}`, `${await storage.getAlarm()}`);
};
const setAlarm = remote(({ storage }, delay) => storage.setAlarm(Date.now() + delay));
const breakForeignKey = remote(({ storage, sql }) => {
  storage.kv.put("key", "discarded");
  sql.exec(`${TABLES}; PRAGMA defer_foreign_keys = ON; INSERT INTO children VALUES (1)`);
});

export default {
  async "generated programs"(env, _ctx, seed) {
    const { below } = generator(seed);
    const objects = Array.from({ length: 8 }, () => runPrograms(env, below(2 ** 32), seed % 2 === 1));
    return (await Promise.all(objects)).flat();
  },

  async "a constructor sees the alarm that wakes it"(env) {
    const stub = fresh(env, "ensuring");
    await setAlarm(stub, 1000);
    await restart(env, stub);
    return until(() => env.KV.get(`${stub.id}`));
  },

  async "a deferred foreign key that stays broken discards the turn"(env) {
    const stub = fresh(env);
    const error = await outcome(() => breakForeignKey(stub));
    return [error.match(/constraints were violated: FOREIGN KEY/)?.[0], await readAll(again(env, stub))];
  },

  "foreign_keys = OFF applies after defer_foreign_keys": inside(async ({ storage, sql }) => {
    sql.exec(`CREATE TABLE p (id INTEGER PRIMARY KEY); CREATE TABLE c (p REFERENCES p ON DELETE CASCADE);
      INSERT INTO p VALUES (1); INSERT INTO c VALUES (1)`);
    await storage.sync();
    sql.exec("PRAGMA defer_foreign_keys = ON; PRAGMA foreign_keys = OFF; DROP TABLE p");
    return sql.exec("SELECT * FROM c").toArray();
  }),

  "a value with 150,000 numbers": inside(async ({ storage }) => {
    await storage.put(
      "numbers",
      Array.from({ length: 150_000 }, (_, at) => Math.sqrt(at + 0.5)),
    );
    await storage.sync();
    return (await storage.get("numbers")).at(-1);
  }),
};
