// Workflows that meet slow providers, failures and limits. They count their effects in the cache, which also works in a
// full database and in a cancelled run.
import { cache, db, NonRetryableError, OramaError, workflows } from "orama";

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const never = () => new Promise(() => {});
const range = (count) => Array.from({ length: count }, (_, n) => n);
const effect = (step, name) => cache.add(`${step.id} ${name}`);
const isOpen = async (name) => !!(await db.first`SELECT 1 FROM gates WHERE name = ${name}`);
const described = (error) => [error.name, error.code ?? null, error.message];

/** Like a call that blocks, which no timer can interrupt. */
function block(ms) {
  for (const until = Date.now() + ms; Date.now() < until; );
}

let lastInLine = Promise.resolve();
/** A limiter at module level, with one slot. */
const limited = (work) => (lastInLine = lastInLine.then(work));

const flows = {
  fanOut: (step) =>
    Promise.all(range(24).map((n) => step.do(`charge ${n}`, () => effect(step, "charge").then(() => block(100))))),
  cancelled: (step) =>
    Promise.all(
      range(500).map((n) =>
        step.do(`charge ${n}`, async () => {
          await effect(step, "charge");
          if (n === 15) await workflows.cancel(step.id);
          while ((await workflows.get(step.id)).run.status !== "cancelled") await pause(20);
        }),
      ),
    ),
  async compensated(step) {
    try {
      await step.do("ship", { retries: 0 }, async () => {
        if ((await effect(step, "ship")) === 1) throw new Error("no stock");
      });
      return "shipped";
    } catch {
      const refund = async () => (await effect(step, "refund")) > 1 || never();
      await step.do("refund", { retries: 0, timeout: 0.5 }, refund);
      return "refunded";
    }
  },
  // Most steps start after the failure, but do not handle it.
  async settled(step) {
    const send = async (n) => n > 0 || (await effect(step, "send")) > 1 || Promise.reject(new Error("down"));
    const results = await Promise.allSettled(range(40).map((n) => step.do(`send ${n}`, { retries: 0 }, () => send(n))));
    if (results[0].reason) throw results[0].reason;
  },
  async branches(step) {
    const failing = (name, before) => step.do(name, { retries: 0 }, () => before().then(() => Promise.reject(name)));
    const { promise: fastHasFailed, resolve } = Promise.withResolvers();
    const steps = [failing("slow", () => fastHasFailed), failing("fast", async () => {})];
    const first = await Promise.all(steps).catch((error) => error.message);
    resolve();
    await step.do(`handle ${first}`, () => effect(step, first));
    await step.waitFor("go");
    return first;
  },
  async races(step) {
    const winner = (...steps) => Promise.race(steps.map((one, n) => one.then(() => n)));
    const slow = async () => {
      while (!(await isOpen(step.id))) await pause(20);
    };
    const winners = [
      await winner(step.sleep("long", "1h"), step.sleep("short", "10ms")),
      await winner(step.do("slow", slow), step.sleep("deadline", "10ms")),
      await winner(step.sleep("longer", "1h"), step.waitFor("go")),
    ];
    await step.do("open", () => db.exec`INSERT INTO gates VALUES (${step.id})`.then(() => {}));
    // The losers still wait, which must not suspend the run during this.
    await pause(30);
    return winners;
  },
  async hanging(step) {
    const errors = [];
    const waits = async ({ signal }) => {
      signal.onabort = () => effect(step, "abort");
      await effect(step, "waits").then(never);
    };
    const blocks = () => effect(step, "blocks").then(() => block(Infinity));
    for (const [name, code] of Object.entries({ waits, blocks }))
      errors.push(await step.do(name, { retries: 1, backoff: 0.01, timeout: 0.5 }, code).catch(described));
    return errors;
  },
  backedOff: (step) => step.do("call", { retries: 20, backoff: "1h" }, () => effect(step, "call").then(never)),
  async crashing(step) {
    const crash = () =>
      queueMicrotask(() => {
        throw new Error("a crash");
      });
    for (const n of range(6)) {
      let hasRun = false;
      await step.do(`step ${n}`, () => (hasRun = true));
      if (hasRun) crash();
    }
  },
  manyResults: (step) =>
    Promise.all(
      range(80).map((n) =>
        step
          .do(`step ${n}`, async () => {
            await effect(step, "step").then(() => pause(1));
            return "x".repeat(700_000);
          })
          .then(() => {}),
      ),
    ),
  async overQuota(step) {
    for (const n of range(5))
      await step.do(`step ${n}`, { retries: 0 }, () => effect(step, "step").then(() => "x".repeat(200_000)));
  },
  async fills(step) {
    await step.do("fill", { retries: 0 }, async () => {
      await effect(step, "fill");
      while (await db.exec`INSERT INTO notes (note) VALUES (zeroblob(20000))`.catch(() => false));
      return "x".repeat(200_000);
    });
    await step.transaction("after", "INSERT INTO notes (note) VALUES (zeroblob(100000))");
  },
  async sleeps(step) {
    const at = await step.do("time", () => new Date(Date.now() + 20));
    for (const time of [-0.2, "0.015s", "0m0s5ms", at]) await step.sleep(`sleep ${time}`, time);
    return step.waitFor("overdue", { timeout: -1 });
  },
  limiter: (step) =>
    Promise.all(
      range(2).map((n) =>
        limited(() =>
          step.do(`call ${n}`, { backoff: 0.3 }, ({ attempt }) => (attempt > 1 ? n : Promise.reject("no"))),
        ),
      ),
    ),
  async values(step) {
    class Declined extends NonRetryableError {
      code = "card_declined";
    }
    const thrown = (name, error) => step.do(name, { retries: 0 }, () => Promise.reject(error)).catch((error) => error);
    const errors = [
      await thrown("declined", new Declined("declined")),
      await thrown("type", new TypeError("not a card")),
      await step.do("map", () => ({ cards: new Map() })).catch((error) => error),
    ];
    const stored = await step.do("error", () => [new RangeError("kept")]);
    const lossy = [Number.NaN, new ArrayBuffer(1), new Blob(["a"]), { method() {} }];
    for (const [at, value] of lossy.entries())
      stored.push(await step.do(`lossy ${at}`, () => [value]).catch(() => "failed"));
    await step.sleep("replay", "200ms");
    const classes = errors.map((error) => [error instanceof OramaError, error instanceof NonRetryableError]);
    return { errors: errors.map(described), classes, stored };
  },
};

export default {
  fetch: async (request) => Response.json(Number((await cache.get(await request.text())) ?? 0)),
  workflow: (input, step) => flows[input.workflow](step),
};
