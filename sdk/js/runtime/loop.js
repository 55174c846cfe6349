// The event loop: runs microtasks, timers and host operations until a handler and its background work have finished.
//
// `reset` clears all state of an invocation.
import { host, system } from "orama:native";
import { bind } from "./async-context.js";
import { forgetOperations, hasPending, isWaiting, poll, waiting } from "./operations.js";
import { forgetStatements } from "./sql-queue.js";
import { bindingHasTransaction, forgetTransactions } from "./sql-transactions.js";
import { TimerQueue } from "./timer-queue.js";

// The engine can only inspect native promises, and a script may replace the global `Promise`.
// biome-ignore lint/suspicious/noShadowRestrictedNames: keeps the native constructor.
const { Promise } = globalThis;
const DELAY_MAX = 2 ** 31 - 1;
/** While timers are due, operations are polled once in this many milliseconds, and not before each timer. */
const POLL_INTERVAL = 1;
const PENDING = Symbol();
const STUCK = "the function waits for a promise that nothing is left to settle";

/** Unlike `system.atTopLevel()`, this is also true while an instance runs the top level again. */
export let atTopLevel = true;
/** @type {{ log: (label: string, error: unknown, isUncaught?: boolean) => void, beforeWait: () => void }} */
let hooks;
let lastId = 0;

const timers = new TimerQueue();
/** Unhandled rejections: each promise with its reason. */
const unhandled = new Map();
/** When the current turn set its first timer. Timers of one turn fire in order of delay, however long it runs. */
let turnStart;
let nextPoll = 0;
/** The promises of `waitUntil` that have not settled, and the work of `keepRunning`. */
const backgroundWork = new Set();
/** @type {{ reason: unknown } | undefined} The first rejection of a promise of `waitUntil` that was only logged. */
let backgroundFailure;
/** @type {{ reason: unknown } | undefined} Set by `interrupt`. */
let interruption;
/** The promise that `runUntil` waits for. Its rejection is thrown there, so it is not unhandled. */
let mainPromise;
/** Whether the script's state may be half updated, because of an uncaught error or of work that was dropped. */
let isDamaged = false;

/**
 * `log` reports an error that does not fail the invocation. `beforeWait` runs whenever the loop is about to wait.
 * @param {typeof hooks} newHooks
 */
export function leaveTopLevel(newHooks) {
  atTopLevel = false;
  hooks = newHooks;
}

let ignoresTopLevel = false;
/** As on Cloudflare, an unhandled rejection at the top level then does not fail the deploy. */
export const ignoreTopLevelRejections = () => (ignoresTopLevel = true);

export function rejected(promise, reason, isHandled) {
  if (isHandled || (atTopLevel && ignoresTopLevel)) unhandled.delete(promise);
  else unhandled.set(promise, reason);
}

function schedule(timer) {
  const now = system.now();
  timer.due = now + timer.delay;
  timer.order = (turnStart ??= now) + timer.delay;
  timers.add(timer);
  return timer.id;
}

function add(callback, delay, args, kind) {
  if (atTopLevel)
    throw new Error("timers cannot be set at the top level, which runs once for all calls: set them in a handler");
  if (typeof callback !== "function") throw new TypeError("a timer needs a function");
  return schedule({ id: ++lastId, callback: bind(callback), delay, args, kind });
}

function delayOf(value) {
  const delay = Number(value);
  return delay >= 1 && delay <= DELAY_MAX ? Math.trunc(delay) : 1;
}

export const setTimeout = (callback, delay, ...args) => add(callback, delayOf(delay), args);
export const setInterval = (callback, delay, ...args) => add(callback, delayOf(delay), args, "interval");
export const setImmediate = (callback, ...args) => add(callback, 0, args);
/** A timer that is dropped without a log message if the invocation ends first. */
export const setQuietTimeout = (callback, delay) => add(callback, delayOf(delay), [], "quiet");
/** Runs the callback in a later turn. The top level has no turns, so there it is a microtask. */
export const queueTask = (callback) => (atTopLevel ? Promise.resolve().then(callback) : add(callback, 0, [], "quiet"));
export const clearTimeout = (id) => timers.remove(id);
/** @type {TimerQueue["setPassive"]} */
export const setPassive = (id, isPassive) => timers.setPassive(id, isPassive);

/** Keeps the invocation running until the promise settles. */
export function waitUntil(promise) {
  const settled = Promise.resolve(promise).finally(() => backgroundWork.delete(settled));
  backgroundWork.add(settled);
  if (atTopLevel) return;
  settled.catch((reason) => {
    backgroundFailure ??= { reason };
    hooks.log("a promise passed to waitUntil was rejected", reason);
  });
}

/** Like `waitUntil`, for the runtime's own work: the invocation does not end before `finished(work)`. */
export const keepRunning = (work) => backgroundWork.add(work);
export const finished = (work) => backgroundWork.delete(work);

/** Logs an exception that nothing catches. At the top level, it fails the script. */
function uncaught(label, error) {
  if (atTopLevel) throw error;
  isDamaged = true;
  hooks.log(label, error, true);
}

function runJobs() {
  for (;;) {
    try {
      system.runJobs();
    } catch (error) {
      uncaught("a microtask failed", error);
      continue;
    }
    if (unhandled.size === 0) return;
    unhandled.delete(mainPromise);
    const reasons = [...unhandled.values()];
    unhandled.clear();
    for (const reason of reasons) uncaught("unhandled rejection", reason);
  }
}

/** Whether there is no timer and no operation. */
export const isIdle = () => !timers.first && !hasPending();
/** Unlike `isIdle`, this ignores timers that nothing waits for. */
export const hasActiveWork = () => timers.hasActive || hasPending();

/** An object for each wait of the script: for a timer or for an operation. */
export const pendingWaits = () => [...timers.values().filter((timer) => timer.kind !== "quiet"), ...waiting.values()];

/** Waits for an operation or the next timer, and runs the timer if it is due. Returns false if nothing is pending. */
function turn() {
  if (isIdle()) return false;
  hooks?.beforeWait();
  const now = system.now();
  const waitMs = Math.max((timers.first?.due ?? Infinity) - now, 0);
  turnStart = undefined;
  if (!isWaiting()) {
    if (waitMs > 0) system.sleep(waitMs);
  } else if (waitMs > 0 || now >= nextPoll) {
    nextPoll = now + POLL_INTERVAL;
    if (poll(waitMs)) {
      // A timer that is due still runs in this turn, so that a fast stream does not starve it.
      runJobs();
      turnStart = undefined;
      if (!(timers.first?.due <= system.now())) return true;
    }
  }
  const timer = timers.first;
  if (!timer) return true;
  timers.remove(timer.id);
  if (timer.kind === "interval") schedule(timer);
  try {
    Reflect.apply(timer.callback, undefined, timer.args);
  } catch (error) {
    uncaught("a timer failed", error);
  }
  return true;
}

/** Hands the loop's state to a Durable Object, which has a loop of its own. */
export function enterObject() {
  const beginTurn = () => (turnStart = undefined);
  return { timers, backgroundWork, schedule, runJobs, uncaught, beginTurn, lastTimerId: () => lastId };
}

/** Makes `runUntil` throw the reason instead of waiting any longer. */
export function interrupt(reason) {
  interruption = { reason };
}

/**
 * Runs the loop until `value` resolves, and returns the result. Other work may still be pending.
 * @param {any} value
 * @param {() => boolean} [shouldStop] Ends the wait without a result. It is called when no microtask is left.
 */
export function runUntil(value, shouldStop) {
  if (typeof value?.then !== "function") return value;
  const promise = (mainPromise = Promise.resolve(value));
  for (;;) {
    runJobs();
    const result = system.resultOf(promise, PENDING);
    if (result !== PENDING) return result;
    if (shouldStop?.()) return;
    if (interruption) throw interruption.reason;
    if (!turn()) throw new Error(STUCK);
  }
}

/** Whether there is background work that the response does not wait for. */
export function outlivesResponse() {
  runJobs();
  return backgroundWork.size > 0;
}

/** Like `runUntil`, but then waits for the background work, and drops the remaining timers and operations. */
export function settle(value) {
  value = runUntil(value);
  while (!endIfIdle()) {
    if (turn()) continue;
    if (atTopLevel) throw new Error(STUCK);
    backgroundFailure ??= { reason: new Error(STUCK) };
    host.log_error("a promise passed to waitUntil can never settle, so the invocation ends without it");
    backgroundWork.clear();
    isDamaged = true;
  }
  return value;
}

/** Drops the remaining timers and operations, unless there is background work. Returns whether it did. */
export function endIfIdle() {
  runJobs();
  if (backgroundWork.size > 0) return false;
  // An instance that runs the top level again may start an operation there, which its handler awaits.
  if (atTopLevel) return true;
  if (timers.first) dropTimers();
  forgetOperations();
  forgetStatements();
  forgetTransactions();
  turnStart = undefined;
  return true;
}

/** Like `settle`, but a failure of the background work is thrown. */
export function settleAll(value) {
  value = settle(value);
  if (backgroundFailure) throw backgroundFailure.reason;
  return value;
}

/** Whether dropping this timer strands a task of the runtime, or perhaps a handler that a disconnect has interrupted. */
const isAwaitable = (timer) => (timer.kind === "quiet" ? timer.delay === 0 : interruption !== undefined);
/** Some frameworks leave timers behind on every page, so an instance reports that only once. */
let hasReportedTimers = false;

function dropTimers() {
  const dropped = timers.takeAll();
  isDamaged ||= dropped.some(isAwaitable);
  const count = dropped.filter((timer) => timer.kind !== "quiet").length;
  if (count === 0 || interruption || hasReportedTimers) return;
  hasReportedTimers = true;
  host.log_info(`the handler has ended before ${count} of its timers, which are dropped: await them, or use waitUntil`);
}

/** Whether the instance can be reused: no unfinished work is left that the next invocation could hang on. */
export function isReusable() {
  // Timers may remain, because an expected failure skips `settle`.
  if (timers.first) isDamaged ||= timers.takeAll().some(isAwaitable);
  return !isDamaged && backgroundWork.size === 0 && !bindingHasTransaction();
}

/** Discards the pending work of an invocation, so that the instance can be reused. */
export function reset() {
  if (timers.first) timers.takeAll();
  unhandled.clear();
  forgetOperations();
  forgetStatements();
  forgetTransactions();
  backgroundWork.clear();
  nextPoll = 0;
  turnStart = backgroundFailure = interruption = mainPromise = undefined;
}
