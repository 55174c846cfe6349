// The `step` of a `WorkflowEntrypoint`, over that of Orama's workflows.
//
// Each attempt and each pause is a step of its own there, because Cloudflare has more kinds of backoff.
import { encode } from "../bytes.js";
import { digest } from "../crypto/primitives.js";
import { clearTimeout, setQuietTimeout } from "../loop.js";
import { NonRetryableError } from "../platform.js";
import { stayForShortWaits } from "../workflow-scheduler.js";
import { restored, stored } from "./workflow-clone.js";
import { StepOrder } from "./workflow-order.js";

const DAY = 86_400_000;
const UNITS = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: DAY,
  millisecond: 1,
  sec: 1000,
  min: 60_000,
  second: 1000,
  minute: 60_000,
  hour: 3_600_000,
  day: DAY,
  week: 7 * DAY,
  month: 30 * DAY,
  year: 365.25 * DAY,
};
const BACKOFFS = {
  constant: () => 1,
  linear: (/** @type {number} */ attempt) => attempt,
  exponential: (/** @type {number} */ attempt) => 2 ** Math.min(attempt - 1, 64),
};
const DEFAULT_RETRIES = { limit: 5, delay: 10_000, backoff: "exponential" };
/** It leaves room for the suffixes, within the 256 bytes of a step's name. */
const NAME_MAX_BYTES = 200;
/** The `code` of a stored error after which no attempt follows. */
const FINAL = "NON_RETRYABLE";

/** @param {string} feature */
export const lacks = (feature) =>
  new Error(`${feature} is not available on Orama: see docs/reference/cloudflare-workflows.md`);

/** @param {string} text */
export const hashOf = (text) => digest("SHA-256", encode(text)).toHex();

/** @param {unknown} duration Milliseconds, or a text such as "2 hours". */
function millisOf(duration) {
  const [, count, unit] = /^(-?[\d.]+) *(ms|[a-z]+?)?s?$/.exec(`${duration}`.trim().toLowerCase()) ?? [];
  const millis = typeof duration === "number" ? duration : Number(count) * UNITS[unit ?? "ms"];
  if (Number.isFinite(millis)) return millis;
  throw new TypeError(`${JSON.stringify(duration)} is not a duration such as "10 seconds"`);
}

const timeoutError = (/** @type {number} */ millis) =>
  Object.assign(new Error(`Execution timed out after ${millis}ms`), { name: "WorkflowTimeoutError" });

/** @param {any} error */
const finalError = ({ name, message }) => Object.assign(new NonRetryableError(message, name), { code: FINAL });

/** Runs one attempt, and returns what is stored. @param {() => unknown} code @param {number} timeout */
async function runAttempt(code, timeout) {
  const expired = Promise.withResolvers();
  const timer = setQuietTimeout(() => expired.reject(timeoutError(timeout)), Math.min(timeout, DAY));
  let hasResult = false;
  try {
    const result = await Promise.race([code(), expired.promise]);
    hasResult = true;
    return stored(result);
  } catch (error) {
    throw hasResult || error instanceof NonRetryableError ? finalError(error) : error;
  } finally {
    clearTimeout(timer);
  }
}

/** @param {import("orama").Step} step */
export function adaptStep(step) {
  stayForShortWaits();
  /** @type {Map<string, number>} */
  const counts = new Map();
  const order = new StepOrder();
  const next = (/** @type {string} */ key) => Number(counts.set(key, (counts.get(key) ?? 0) + 1).get(key));

  /** Cloudflare's names may repeat. `#` is doubled, so no name looks like another one with a suffix. @param {string} name */
  function unique(name) {
    let text = `${name}`
      .toWellFormed()
      .replaceAll("#", "##")
      .replace(/\p{Cc}|^$/gu, " ");
    if (encode(text).length > NAME_MAX_BYTES) text = `${[...text].slice(0, 30).join("")} ${hashOf(text)}`;
    order.recordName(text);
    const count = next(`any ${text}`);
    return count === 1 ? text : `${text} #${count}`;
  }

  /** @param {string} name @param {any[]} rest */
  async function run(name, ...rest) {
    const [options, code, rollback] = typeof rest[0] === "function" ? [{}, ...rest] : rest;
    if (typeof code !== "function") throw new TypeError("write step.do(name, code) or step.do(name, config, code)");
    if (rollback) throw lacks("A step's rollback");
    if (options?.sensitive) throw lacks("The option `sensitive`");
    const {
      limit = DEFAULT_RETRIES.limit,
      delay = DEFAULT_RETRIES.delay,
      backoff = DEFAULT_RETRIES.backoff,
    } = options?.retries ?? {};
    if (!(limit >= 0 && Object.hasOwn(BACKOFFS, backoff))) throw new TypeError(`step "${name}" has invalid retries`);
    const fixedDelay = typeof delay === "function" ? undefined : millisOf(delay);
    const config = { retries: { limit, delay, backoff }, timeout: options?.timeout ?? "10 minutes" };
    const timeout = millisOf(config.timeout);
    const id = unique(name);
    const count = next(`do ${name}`);
    for (let attempt = 1; ; attempt++) {
      const ctx = { step: { name, count }, attempt, config };
      const attempted = step.do(attempt === 1 ? id : `${id} #attempt ${attempt}`, { retries: 0 }, () =>
        runAttempt(() => code(ctx), timeout),
      );
      try {
        return restored(await attempted);
      } catch (/** @type {any} */ error) {
        if (error.name === "OramaError") Object.defineProperty(error, "name", { value: "Error", writable: true });
        if (error.code === FINAL || error.name === "NonRetryableError") throw finalError(error);
        if (attempt > limit) throw error;
        const pause =
          fixedDelay === undefined ? millisOf(await delay({ ctx, error })) : fixedDelay * BACKOFFS[backoff](attempt);
        await step.sleep(`${id} #pause ${attempt}`, Math.min(pause, UNITS.year) / 1000);
      }
    }
  }

  /** @param {string} name @param {{ type: string, timeout?: unknown }} options */
  async function waitForEvent(name, { type, timeout = "24 hours" }) {
    if (typeof type !== "string") throw new TypeError("waitForEvent needs the type of an event");
    const millis = millisOf(timeout);
    /** @type {any} */
    const signal = await step.waitFor(unique(name), { signal: type, timeout: millis / 1000 });
    if (signal === null) throw timeoutError(millis);
    // `orama workflow signal` sends the payload alone.
    if (!signal.$event) return { payload: signal, type, timestamp: undefined };
    const { payload, timestamp } = signal.$event;
    return { payload: restored(payload), type, timestamp: timestamp && new Date(timestamp) };
  }

  /** @type {(start: (...args: any[]) => Promise<unknown>) => typeof start} */
  const tracked =
    (start) =>
    (...args) =>
      order.track(() => start(...args));

  return {
    do: tracked(run),
    waitForEvent: tracked(waitForEvent),
    sleep: tracked(async (name, duration) => void (await step.sleep(unique(name), millisOf(duration) / 1000))),
    sleepUntil: tracked(async (name, time) => void (await step.sleep(unique(name), new Date(time)))),
  };
}
