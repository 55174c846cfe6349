// Runs a generated workflow, and records what its code sees and does. The record is in the cache, which also accepts
// the writes of a cancelled run.
import { cache, workflows } from "orama";

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
/** More than half of the function's timeout. */
const UNTIL_YIELD_MS = 1050;

export default {
  async fetch(request) {
    return Response.json((await cache.get(await request.text(), "json")) ?? []);
  },

  async workflow({ program, interruption, at }, step) {
    const events = (await cache.get(step.id, "json")) ?? [];
    let isLate = false;
    const record = (kind, name = "", value = "") => {
      events.push({ kind, name, value });
      cache.set(step.id, events);
    };
    /** Interrupts the run once, at its `at`th effect or result, or as soon after it as possible. */
    function reachPoint(kind, name, value) {
      record(kind, name, value);
      const points = events.filter((event) => event.kind === "effect" || event.kind === "result").length;
      if (points < at || events.some((event) => event.kind === interruption)) return;
      // Steps cannot be nested.
      if (interruption === "failure" && kind === "effect") return;
      if (interruption === "cancel") workflows.cancel(step.id);
      record(interruption);
      // An invalid step fails the run, which the test then retries.
      if (interruption === "failure") step.sleep("", 0);
      if (interruption === "yield") isLate = true;
      if (interruption === "crash")
        queueMicrotask(() => {
          throw new Error("a crash");
        });
    }
    async function code({ name, failures, hangs, signals, ms }, attempt) {
      reachPoint("effect", name);
      if (isLate) await pause(UNTIL_YIELD_MS);
      if (ms > 0) await pause(ms);
      if (signals) await workflows.signal(step.id, "go", name).catch(() => {});
      if (attempt > failures) return `${name} in attempt ${attempt}`;
      if (hangs) await new Promise(() => {});
      throw new Error(`${name} failed`);
    }
    async function call(node) {
      const { name, retries, ms } = node;
      const start = {
        do: () => {
          const options = { retries, backoff: "5ms", ...(node.hangs && { timeout: "60ms" }) };
          return step.do(name, options, ({ attempt }) => code(node, attempt));
        },
        sleep: () => step.sleep(name, `${ms}ms`),
        wait: () => step.waitFor(name, { signal: "go", timeout: `${ms}ms` }),
      };
      record("call", name, node.kind === "do" ? String(retries) : "");
      const [{ status, value, reason }] = await Promise.allSettled([start[node.kind]()]);
      reachPoint("result", name, status === "fulfilled" ? `ok: ${value}` : `error: ${reason.message}`);
      if (reason) throw reason;
    }
    async function run(node) {
      if (!node.children) return call(node);
      if (node.kind === "sequence") for (const child of node.children) await run(child);
      else if (node.kind === "try") await run(node.children[0]).catch(() => run(node.children[1]));
      else {
        const winner = await Promise[node.kind](node.children.map((child, n) => run(child).then(() => n)));
        // The winner of a race decides the next step.
        if (typeof winner === "number")
          await call({ kind: "do", name: `${node.name}-${winner}`, retries: 0, failures: 0 });
      }
    }
    record("invocation");
    await run(program);
  },
};
