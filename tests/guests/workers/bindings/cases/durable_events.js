// The order of a Durable Object's events, its resets, timers and alarms.
import { again, constructors, fresh, inside, remote, restart, sleep, until } from "../durable-objects.js";
import { errorClass, outcome, outcomes } from "../helpers.js";

const get = remote(({ storage }, key) => storage.get(key));
const readLog = remote(({ log }) => log);
const note = remote(({ log }, text) => void log.push(text));

async function addOne(storage) {
  const count = (await storage.get("count")) ?? 0;
  await storage.put("count", count + 1);
}
const waits = {
  nothing: () => {},
  timer: () => sleep(5),
  call: (env) => fresh(env).echo(),
  KV: (env) => env.KV.get("missing"),
  D1: (env) => env.DATA.prepare("SELECT 1").first(),
};
const increment = remote(async ({ storage, env }, wait) => {
  await waits[wait](env);
  await addOne(storage);
});

const block = remote(({ ctx, log }) =>
  ctx.blockConcurrencyWhile(async () => {
    log.push("begin");
    await sleep(100);
    log.push("end");
    return "result";
  }),
);
const failWhileBlocking = remote(({ ctx }) => ctx.blockConcurrencyWhile(() => Promise.reject(new Error("failed"))));
const slowTransaction = remote(({ storage, log }) =>
  storage.transaction(async () => {
    log.push("begin");
    await sleep(100);
    log.push("end");
  }),
);

const writeAndThrow = remote(({ storage }) => {
  storage.put("key", "kept");
  throw new Error("after the write");
});
const writeAndAbort = remote(({ storage, ctx }) => {
  storage.put("key", "discarded");
  ctx.abort("on purpose");
});
const callAndAbort = remote(({ storage, ctx, env }) => {
  storage.kv.put("key", "discarded");
  env.DATA.prepare("CREATE TABLE IF NOT EXISTS unawaited (a)").run();
  fresh(env).echo();
  ctx.abort("on purpose");
});
const hang = remote(({ log }) => log.push("hanging") && new Promise(() => {}));
const waitForSignal = remote((object) => new Promise((resolve) => (object.signal = resolve)));
const signal = remote((object) => object.signal?.("signalled") ?? "signal" in object);

const workLater = remote(({ ctx, storage }) => {
  setTimeout(() => storage.put("timer", true), 30);
  ctx.waitUntil(sleep(30).then(() => storage.put("waitUntil", true)));
  setTimeout(() => Promise.reject(new Error("unhandled, on purpose")), 1);
});

constructors.slow = ({ ctx, log }) => void ctx.blockConcurrencyWhile(() => sleep(50).then(() => log.push("ready")));
constructors.throwing = () => {
  throw new RangeError("in the constructor");
};
/** An alarm's handler records its runs, and does what the key `plan` says for each. */
constructors.alarms = (object) => {
  const { storage, ctx } = object;
  object.onAlarm = async ({ retryCount, isRetry }) => {
    const runs = storage.kv.get("runs") ?? [];
    const action = storage.kv.get("plan")[runs.length];
    runs.push({ retryCount, isRetry, pending: await storage.getAlarm(), hasName: ctx.id.name !== undefined });
    storage.kv.put("runs", runs);
    if (action === "throw") throw new Error("the alarm failed, on purpose");
    if (action === "again") await storage.setAlarm(Date.now() + 10);
  };
};
const plan = remote(({ storage }, actions, delay) => {
  storage.kv.put("plan", actions);
  return storage.setAlarm(Date.now() + delay);
});
const alarmRuns = remote(async ({ storage }, count) => {
  const runs = storage.kv.get("runs");
  return runs?.length >= count && (await storage.getAlarm()) === null && runs;
});

const flags = (error) => [error.message, error.durableObjectReset ?? false];

export default {
  "no update is lost between a get and a put": (env) =>
    outcomes(Object.keys(waits), async (wait) => {
      const stub = fresh(env);
      await Promise.all(Array.from({ length: 20 }, () => increment(stub, wait)));
      return get(stub, "count");
    }),

  async "blockConcurrencyWhile keeps other events out"(env) {
    const stub = fresh(env);
    const [result] = await Promise.all([block(stub), sleep(20).then(() => note(stub, "call"))]);
    return [result, await readLog(stub)];
  },

  async "a transaction keeps other events out"(env) {
    const stub = fresh(env);
    await Promise.all([slowTransaction(stub), sleep(20).then(() => note(stub, "call"))]);
    return readLog(stub);
  },

  "the first event waits for the constructor": (env) => readLog(fresh(env, "slow")),

  "a constructor that throws": (env) => outcome(() => readLog(fresh(env, "throwing"))),

  async "a failure in blockConcurrencyWhile resets the object"(env) {
    const stub = fresh(env);
    await note(stub, "in memory");
    return [await failWhileBlocking(stub).catch(flags), await readLog(again(env, stub))];
  },

  async "a handler that throws keeps its writes"(env) {
    const stub = fresh(env);
    return [await outcome(() => writeAndThrow(stub)), await get(await restart(env, stub), "key")];
  },

  async "abort discards writes, fails running calls and breaks stubs"(env) {
    const stub = fresh(env);
    const idle = again(env, stub);
    await note(idle, "in memory");
    const running = hang(stub).catch(flags);
    await until(async () => (await readLog(idle)).includes("hanging"));
    return outcomes([
      () => writeAndAbort(stub).catch(flags),
      () => running,
      () => errorClass(() => readLog(stub)),
      () => errorClass(() => readLog(idle)),
      () => readLog(again(env, stub)),
      () => get(again(env, stub), "key"),
    ]);
  },

  async "a call after an SQL write does not end the turn"(env) {
    const stub = fresh(env);
    return [await callAndAbort(stub).catch(flags), (await get(again(env, stub), "key")) ?? null];
  },

  async "one event settles another"(env) {
    const stub = fresh(env);
    const waiting = waitForSignal(stub);
    await until(() => signal(stub));
    return waiting;
  },

  async "work outlives its event"(env) {
    const stub = fresh(env);
    await workLater(stub);
    return outcomes(["timer", "waitUntil"], (key) => until(() => get(stub, key)));
  },

  "setting and deleting an alarm": inside(({ storage }) => {
    const setAndGet = (time) => storage.setAlarm(time).then(() => storage.getAlarm());
    const rolledBack = async (txn) => {
      await txn.setAlarm(3e12);
      txn.rollback();
    };
    return outcomes([
      () => storage.getAlarm(),
      () => setAndGet(2e12),
      () => setAndGet(new Date(2e12 + 1)),
      () => storage.transaction(rolledBack).then(() => storage.getAlarm()),
      () => errorClass(() => storage.setAlarm(0)),
      () => errorClass(() => storage.setAlarm(NaN)),
      () => storage.deleteAlarm().then(() => storage.getAlarm()),
    ]);
  }),

  async "alarms run, continue and are retried"(env) {
    const run = async (actions) => {
      const stub = fresh(env, "alarms");
      await plan(stub, actions, 10);
      return until(() => alarmRuns(stub, actions.length + 1));
    };
    return Promise.all([[], ["again", "again"], ["throw"]].map(run));
  },
};
