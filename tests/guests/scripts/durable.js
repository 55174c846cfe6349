// Jobs and workflows for the tests of durable work. They record their effects in the table `notes`.
import { cache, cancelInvocation, db, env, invokeAsync, NonRetryableError, sql } from "orama";

/** @typedef {import("orama").Step} Step */

const pause = (/** @type {number} */ ms) => new Promise((resolve) => setTimeout(resolve, ms));
const release = () => env("RELEASE") || "first";

/** @type {(subject: string, note: string) => import("orama").Statement} */
const noting = (subject, note) => sql`INSERT INTO notes (subject, note) VALUES (${subject}, ${note})`;

/** @type {(subject: string, note: string) => Promise<void>} */
const write = async (subject, note) => void (await db.exec(noting(subject, note)));

/** @param {string} name */
async function passGate(name) {
  while (!(await db.first(sql`SELECT 1 FROM gates WHERE name = ${name}`))) await pause(25);
}

/** @type {Record<string, (input: any) => unknown>} */
const jobs = {
  now: () => Date.now(),
  cached: async ({ key }) => (await cache.get(key)) ?? null,
  async note({ subject, note, gate, failures = 0 }) {
    await write(subject, note);
    if (gate) await passGate(gate);
    const attempts = await db.query(sql`SELECT id FROM notes WHERE subject = ${subject} AND note = ${note}`);
    if (attempts.length <= failures) throw new Error("not this time");
    return null;
  },
  async schedule() {
    const dropped = await invokeAsync("jobs", { job: "note", subject: "never", note: "dropped" }, { delay: "1d" });
    await cancelInvocation(dropped.id);
    const input = { job: "note", subject: "scheduled", note: "kept" };
    const first = await invokeAsync("jobs", input, { delay: "100ms", id: "kept", key: "k" });
    const second = await invokeAsync("jobs", input, { at: new Date(), id: "kept" });
    return { duplicates: [first.duplicate, second.duplicate], same: first.id === second.id };
  },
};

/** @type {(workflow: (step: Step) => Promise<unknown>) => (step: Step) => Promise<unknown>} */
const catching = (workflow) => (step) => workflow(step).catch(() => "caught");

/** @type {Record<string, (step: Step) => Promise<unknown>>} */
const workflows = {
  async release(step) {
    await step.do("before", () => write(step.id, "before"));
    await step.waitFor("go");
    return release();
  },
  async buggy(step) {
    await step.do("before", () => write(step.id, "before"));
    if (release() === "first") throw new Error("a bug");
    return release();
  },
  async nap(step) {
    await step.transaction("before", noting(step.id, "before"));
    await step.sleep("nap", "2s");
    await step.transaction("after", noting(step.id, "after"));
  },
  async flaky(step) {
    const first = await step.do("flaky", { retries: 2, backoff: "10ms" }, async ({ attempt, key }) => {
      await write(step.id, key);
      if (attempt < 3) throw new Error("not this time");
      return key;
    });
    return [first, await step.do("next", ({ key }) => key)];
  },
  // The wait suspends the run while the slow step is still running.
  async parallel(step) {
    const fast = step.do("fast", () => write(step.id, "fast").then(() => 1));
    const slow = step.do("slow", async () => {
      await fast;
      await pause(100);
      await write(step.id, "slow");
      return 2;
    });
    const [one, two, three] = await Promise.all([fast, slow, step.waitFor("go"), step.sleep("nap", "200ms")]);
    return [one, two, three];
  },
  async votes(step) {
    const received = [await step.waitFor("go")];
    for (const n of [1, 2, 3]) received.push(await step.waitFor(`vote ${n}`, { signal: "vote", timeout: "100ms" }));
    return received;
  },
  async outage(step) {
    await step.do("before", () => write(step.id, "before"));
    await step.transaction("send", noting(step.id, "sent"), sql`INSERT INTO parcels VALUES (1)`);
  },
  async declined(step) {
    /** @type {(name: string, error: Error) => Promise<unknown>} */
    const decline = (name, error) =>
      step
        .do(name, { retries: 1, backoff: "10ms" }, () => write(step.id, name).then(() => Promise.reject(error)))
        .catch((caught) => caught.message.includes(error.message));
    const handled = [
      await decline("exhausted", new Error("down")),
      await decline("final", new NonRetryableError("no")),
    ];
    await step.sleep("replay", "10ms");
    return handled;
  },
  async late(step) {
    await step.do("write", async () => {
      await write(step.id, "early");
      await passGate(step.id);
      await cache.set(step.id, await write(step.id, "late").then(() => "written", String));
    });
  },
  twice: catching(async (step) => {
    for (const n of [1, 2]) await step.do("same", () => n);
  }),
  largeStep: catching((step) => step.do("large", () => "x".repeat(800_000))),
  largeResult: async () => "x".repeat(300_000),
  longSleep: catching((step) => step.sleep("long", "400d")),
  endless: catching(async (step) => {
    for (let n = 0; ; n++) await step.do(`step ${n}`, () => n);
  }),
};

/** @type {import("orama").Handlers} */
export default {
  async fetch(request) {
    const input = await request.json();
    return Response.json(await jobs[input.job](input));
  },
  workflow: (input, step) => workflows[input.workflow](step),
};
