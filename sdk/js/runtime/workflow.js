// Runs one invocation of a workflow. The host records the steps, and decides for each whether its code runs.
import { host, system } from "orama:native";
import { callIn } from "./async-context.js";
import { operations } from "./database.js";
import { runUntil, settleAll } from "./loop.js";
import { NonRetryableError, OramaError, duration, parsed } from "./platform.js";
import { report } from "./report.js";
import { Response } from "./response.js";
import { finishStatements } from "./sql-queue.js";

// biome-ignore lint/suspicious/noShadowRestrictedNames: a script may replace the global.
const { Promise } = globalThis;
/** Precedes the report to the host. */
const SEPARATOR = "\x1e";
const MESSAGE_MAX = 2000;
/** In the async context: the name of the step whose code is running. */
const CURRENT_STEP = {};

const never = () => new Promise(() => {});
const json = (value) => JSON.stringify(value) ?? "null";

/** Logs an error with its stack trace, and returns its message for the run's record. */
function logged(what, error) {
  host.log_error(`${what}: ${report(error)}`);
  const text = typeof error === "string" ? error : error?.message;
  return (text && typeof text === "string" ? text : report(error)).slice(0, MESSAGE_MAX).toWellFormed();
}

/** The host rejects unknown options, so a misspelled timeout is not ignored. */
function checked(name, options = {}) {
  if (typeof options === "object") return options;
  throw new TypeError(`the options of step ${json(name)} must be an object`);
}

/** A step may fail long before it is awaited, which must not count as an unhandled rejection. */
function handled(promise) {
  promise.catch(() => {});
  return promise;
}

/**
 * Returns the report that ends the invocation.
 * @param {((input: unknown, step: import("orama").Step) => unknown) | undefined} handler
 */
export function runWorkflow(handler) {
  /** @type {string | undefined} The report. Once there is one, no further step starts. */
  let outcome;
  let isAborted = false;
  /** The earliest time at which a suspended step can continue. */
  let until = Infinity;
  /** The number of steps whose code is running. */
  let running = 0;

  function abort(error) {
    if (!isAborted) host.log_error(`the workflow is aborted: ${error}`);
    outcome = isAborted ? outcome : json({ error });
    isAborted = true;
    return never();
  }

  /** The promise of a suspended or aborted step never settles, so the workflow cannot catch either. */
  async function send(request, payload = "") {
    if (isAborted) return never();
    finishStatements();
    const response = parsed("the step", host.workflow_step(json(request), payload));
    if (response.state === "failed") throw new OramaError(response.error);
    if (response.state === "aborted") return abort(response.error);
    if (response.state !== "suspended") return response;
    until = Math.min(until, response.until);
    return never();
  }

  function begin(request, payload) {
    if (outcome) return never();
    const outer = system.context()?.get(CURRENT_STEP);
    if (outer === undefined) return send(request, payload);
    return abort(`step ${json(request.name)} was started inside step ${json(outer)}; steps cannot be nested`);
  }

  const resultOf = (request, payload) => handled(begin(request, payload).then(({ output }) => output));

  /** @param {import("orama").StepOptions} [given] */
  async function perform(name, code, given) {
    if (typeof code !== "function") throw new TypeError("write step.do(name, code) or step.do(name, options, code)");
    const options = { ...checked(name, given), name, backoff: duration(given?.backoff) };
    const { state, output, attempt, key } = await begin({ ...options, op: "begin" });
    if (state === "done") return output;
    let checkpoint;
    let hasReturned = false;
    running++;
    try {
      const value = await callIn(new Map(system.context()).set(CURRENT_STEP, name), code, undefined, [
        { attempt, key },
      ]);
      hasReturned = true;
      if (value instanceof Response)
        throw new TypeError("a step cannot store a Response: check it, and return its body");
      checkpoint = send({ op: "end", name }, json(value));
    } catch (error) {
      // Another attempt would not help a result that cannot be serialized.
      if (hasReturned || error instanceof NonRetryableError) options.retries = 0;
      checkpoint = send({ op: "fail", ...options, error: logged(`step ${json(name)} failed`, error) });
    }
    running--;
    return (await checkpoint).output;
  }

  async function run() {
    const { id, input } = await send({ op: "load" });
    if (!handler) return abort("the script has no handler `workflow`");
    /** @type {import("orama").Step} */
    const step = {
      id,
      do: (name, ...rest) => handled(perform(name, rest.pop(), rest[0])),
      transaction(name, ...statements) {
        if (statements.some((one) => typeof one === "function"))
          throw new TypeError("step.transaction takes statements made with `sql`, not a function");
        return resultOf({ op: "transaction", name }, `{"ops":[${operations(statements, "exec")}]}`);
      },
      sleep(name, time) {
        const when = time instanceof Date ? { at: time.toISOString() } : { delay: duration(time) ?? "" };
        return resultOf({ op: "sleep", name, ...when });
      },
      waitFor: (name, options) =>
        resultOf({ ...checked(name, options), op: "wait", name, timeout: duration(options?.timeout) }),
    };
    try {
      const output = json(await handler(input, step));
      outcome ??= `{"output":${output}}`;
    } catch (error) {
      outcome ??= json({ error: logged("the workflow failed", error) });
    }
  }

  run();
  // Steps that have begun may finish, so that their work is recorded. One that awaits a suspended step is stuck.
  runUntil(never(), (isStuck) => isAborted || ((running === 0 || isStuck) && (!!outcome || until < Infinity)));
  if (until < Infinity && outcome?.startsWith('{"output"'))
    host.log_error("the workflow returned while a step was waiting, which will not continue; is an `await` missing?");
  outcome ??= json({ suspend: until });
  settleAll();
  return SEPARATOR + outcome;
}
