import { WorkflowEntrypoint } from "cloudflare:workers";
import { NonRetryableError } from "cloudflare:workflows";

const retries = (limit, backoff = "constant", delay = 10) => ({ retries: { limit, delay, backoff } });
const fail = (error) => () => Promise.reject(error);
const said = (text) => (error) => error.message.includes(text) || error.message;

const RUNS = {
  event: async (_, event) => [event.instanceId, event.workflowName, event.timestamp instanceof Date, event.payload],
  async values(step) {
    const values = [undefined, null, { $clone: 1 }, [new Date(5), new Map([[1, 2]]), Uint8Array.of(3)]];
    const results = [];
    for (const value of values) results.push(await step.do("same name", async () => value));
    await step.sleep("same name", "1 second");
    await step.sleepUntil("until", await step.do("time", async () => Date.now() + 2000)).catch(() => {});
    const [date, map, bytes] = results.pop();
    return [typeof results.shift(), results, date.getTime(), [...map], [...bytes]];
  },
  async large(step) {
    const { list, view, sparse } = await step.do("large", async () => ({
      list: new Array(90_000).fill(10),
      view: new Uint16Array(1e6).fill(3).subarray(4, 6),
      sparse: Object.assign([], { 1: "b", extra: 1 }),
    }));
    return [list.length, list.at(-1), [...view], Object.keys(sparse), 0.9999999999999999];
  },
  parallel: (step) =>
    Promise.all(Array.from({ length: 20 }, (_, n) => step.do("é".repeat(200), async (ctx) => n + ctx.attempt))),
  async rounds(step) {
    const racing = (millis) => scheduler.wait(millis).then(() => step.do(`after ${millis}`, async () => millis));
    const results = await Promise.all([10, 60].map(racing));
    for (const round of [1, 2, 3]) {
      await scheduler.wait(5);
      results.push(
        await Promise.all(
          ["a", "b"].map((user) => step.do("invoice", async () => AbortSignal.timeout(60_000) && user + round)),
        ),
      );
      await step.sleep("pause", 10);
    }
    return results;
  },
  async leaks(step) {
    await step.do("race", () => Promise.race([1, scheduler.wait(3_000)]));
    const pages = [];
    const watchdog = setTimeout(() => {}, 60_000);
    for (const page of [1, 2, 3]) {
      await Promise.race([scheduler.wait(5), scheduler.wait(8)]);
      pages.push(await step.do("page", async () => page));
    }
    clearTimeout(watchdog);
    return pages;
  },
  branches(step) {
    const branch = async (timers) => {
      for (let count = 0; count < timers; count++) await scheduler.wait(20);
      return step.do("quote", async () => timers);
    };
    return Promise.all([1, 3].map(branch));
  },
  async retries(step) {
    const third = async ({ attempt }) => (attempt < 3 ? Promise.reject(new Error("early")) : attempt);
    return [
      await step.do("linear", retries(2, "linear"), third),
      await step.do(
        "dynamic",
        retries(1000, "constant", ({ ctx }) => ctx.attempt),
        third,
      ),
      await step.do("exhausted", retries(1), third).catch(said("early")),
      await step.do("final", retries(5, "constant", "1 day"), fail(new NonRetryableError("no"))).catch(said("no")),
      await step
        .do("slow", { ...retries(0), timeout: 50 }, () => scheduler.wait(20_000))
        .catch(said("timed out after 50ms")),
    ];
  },
  async events(step) {
    const { payload, type } = await step.waitForEvent("approval", { type: "approved" });
    return [
      payload,
      type,
      await step.waitForEvent("late", { type: "never", timeout: "1 second" }).catch(said("timed out")),
    ];
  },
  async stays(step) {
    let sent = 0;
    for (const pause of [200, 1200, 200]) {
      await step.do("send", async () => ++sent);
      await step.sleep("pause", pause);
    }
    return sent;
  },
  async naps(step) {
    for (;;) await step.sleep("nap", "10 seconds");
  },
  throws: fail(new TypeError("in run")),
  sleeps: (step) => step.sleep("long", "1 week"),
  rollback: (step) => step.do("a", async () => 1, { rollback: async () => {} }),
};

export class Flow extends WorkflowEntrypoint {
  run(event, step) {
    return RUNS[event.payload.run](step, event);
  }
}

export class Other extends WorkflowEntrypoint {
  async run(event) {
    return [event.payload, typeof this.env.FLOW.create, "😀"[0]];
  }
}

async function ended(instance) {
  for (;;) {
    const { status, output, error } = await instance.status();
    if (["complete", "errored", "terminated"].includes(status)) return { id: instance.id, status, output, error };
    await scheduler.wait(100);
  }
}

export default {
  async fetch(request, { FLOW, OTHER }) {
    const start = (run) => FLOW.create({ id: run, params: { run } });
    if (request.url.endsWith("/branches")) return Response.json(await ended(await start("branches")));
    if (request.url.endsWith("/lacking")) {
      const instance = await start("rollback");
      return Response.json([(await ended(instance)).error.message, await instance.pause().catch(String)]);
    }
    const instances = await Promise.all(
      ["event", "values", "large", "parallel", "rounds", "leaks", "retries", "events", "throws", "sleeps"].map(start),
    );
    await (await FLOW.get("events")).sendEvent({ type: "approved", payload: { by: 7 } });
    instances.push(...(await OTHER.createBatch([{ id: "event" }, { id: "_second", params: [1] }])));
    const sleeper = await FLOW.get("sleeps");
    const results = await Promise.all(instances.filter(({ id }) => id !== "sleeps").map(ended));
    await sleeper.terminate();
    return Response.json([
      ...results,
      await ended(sleeper),
      await FLOW.get("absent").catch(said("instance.not_found")),
      await start("event").catch(said("instance.already_exists")),
      await instances[0].terminate().catch(said("instance.cannot_terminate")),
      (await OTHER.createBatch([{ id: "event" }])).length,
    ]);
  },
};
