// Runs one invocation of a workflow, and gives its handler the `step` object.
import { system } from "orama:native";
import { noOptions } from "./arguments.js";
import { AS_EXEC, operations } from "./database.js";
import { runUntil, settleAll } from "./loop.js";
import { duration } from "./platform.js";
import { CURRENT_STEP, Scheduler, abortRun, send } from "./workflow-scheduler.js";
import { json, logged, storedResult } from "./workflow-values.js";

// biome-ignore lint/suspicious/noShadowRestrictedNames: a script may replace the global.
const { Promise } = globalThis;
/** Precedes the report to the host. */
const SEPARATOR = "\x1e";

/** Checks only that the options are an object; the host rejects unknown keys. @returns {Record<string, any>} */
function checked(name, options = {}) {
  if (typeof options === "object") return options;
  throw new TypeError(`the options of step ${json(name)} must be an object`);
}

/**
 * @param {string} id
 * @param {Scheduler} scheduler
 * @returns {import("orama").Step}
 */
function stepsOf(id, scheduler) {
  /** @type {(request: Record<string, any>, extras?: { payload?: string, code?: any }) => Promise<any>} */
  function call(request, extras) {
    const { promise, resolve, reject } = Promise.withResolvers();
    // A step may fail long before it is awaited, which must not count as an unhandled rejection.
    promise.catch(() => {});
    const context = system.context();
    const outer = context?.get(CURRENT_STEP);
    // This also ends the outer step, for which the aborted run still waits.
    if (outer !== undefined)
      abortRun(`step ${json(request.name)} was started inside step ${json(outer)}; steps cannot be nested`);
    scheduler.add({ request, context, resolve, reject, ...extras });
    return promise;
  }
  return {
    id,
    do(name, ...rest) {
      const code = rest.pop();
      if (typeof code !== "function") throw new TypeError("write step.do(name, code) or step.do(name, options, code)");
      const options = checked(name, rest[0]);
      const durations = { backoff: duration(options?.backoff), timeout: duration(options?.timeout) };
      return call({ ...options, ...durations, op: "begin", name }, { code });
    },
    transaction(name, ...statements) {
      if (statements.some((statement) => typeof statement === "function"))
        throw new TypeError("step.transaction takes statements made with `sql`, not a function");
      return call({ op: "transaction", name }, { payload: `{"exact_ops":[${operations(statements, AS_EXEC)}]}` });
    },
    sleep(name, time, options = undefined) {
      noOptions(options, "step.sleep");
      const when = time instanceof Date ? { at: time.toISOString() } : { delay: duration(time) ?? "" };
      return call({ op: "sleep", name, ...when });
    },
    waitFor: (name, options) =>
      call({ ...checked(name, options), op: "wait", name, timeout: duration(options?.timeout) }),
  };
}

/**
 * Returns the report that ends the invocation.
 * @param {((input: unknown, step: import("orama").Step) => unknown) | undefined} handler
 */
export function runWorkflow(handler) {
  const loaded = send({ op: "load", ordered: true });
  if (loaded.state !== "loaded") return SEPARATOR + json({ suspend: loaded.until });
  const scheduler = new Scheduler(loaded);
  async function run() {
    if (!handler) return scheduler.abort("the script has no handler `workflow`");
    try {
      scheduler.end({ output: storedResult(await handler(loaded.input, stepsOf(loaded.id, scheduler))) });
    } catch (error) {
      scheduler.end({ error: logged("the workflow failed", error) });
    }
  }

  run();
  const never = new Promise(() => {});
  /** @type {string | undefined} */
  let report;
  while (!report) runUntil(never, () => scheduler.advance() || !!(report = scheduler.report()));
  settleAll();
  return SEPARATOR + report;
}
