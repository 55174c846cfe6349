// The event loop: timers, and running a handler until it has answered.
//
// Host functions answer before they return, so only timers are ever waited for.
import { host, system } from "orama:native";

// The engine knows the state only of its own promises, and a script may replace the global.
const { Promise } = globalThis;
const DELAY_MAX = 2 ** 31 - 1;
const PENDING = Symbol();

/** The timers that wait, the next one first. */
const timers = [];
/** Rejected promises that nobody has handled yet, with their reasons. */
const unhandled = new Map();
let lastId = 0;
/** When the current turn set its first timer. Its timers are ordered by their delays, however long it computes. */
let turnBegan;
/** How many promises of `waitUntil` have not settled. */
let awaited = 0;
let atTopLevel = true;

export function leaveTopLevel() {
  atTopLevel = false;
}

export function rejected(promise, reason, isHandled) {
  if (isHandled) unhandled.delete(promise);
  else unhandled.set(promise, reason);
}

function schedule(timer) {
  const now = system.now();
  timer.due = now + timer.delay;
  timer.order = (turnBegan ??= now) + timer.delay;
  timers.splice(timers.findLastIndex((other) => other.order <= timer.order) + 1, 0, timer);
  return timer.id;
}

function add(callback, delay, more) {
  if (atTopLevel) throw new Error("timers cannot be set at the top level, which runs once for all calls: set them in a handler");
  if (typeof callback !== "function") throw new TypeError("a timer needs a function");
  delay = Number(delay);
  return schedule({ id: ++lastId, callback, delay: delay >= 1 && delay <= DELAY_MAX ? Math.trunc(delay) : 1, ...more });
}

export const setTimeout = (callback, delay, ...args) => add(callback, delay, { args });
export const setInterval = (callback, delay, ...args) => add(callback, delay, { args, repeats: true });
/** A timer that is not missed when the call ends before it. */
export const setQuietTimeout = (callback, delay) => add(callback, delay, { isQuiet: true });

export function clearTimeout(id) {
  const at = timers.findIndex((timer) => id && timer.id === id);
  if (at >= 0) timers.splice(at, 1);
}

/** Resolves after the timers that have become due while the host was waited for. */
export function afterDueTimers() {
  turnBegan = undefined;
  if (!(timers[0]?.due <= system.now())) return;
  return new Promise((resolve) => schedule({ callback: resolve, delay: 0 }));
}

function runNextTimer() {
  const timer = timers.shift();
  if (!timer) throw new Error("the function waits for a promise that nothing is left to settle");
  const rest = timer.due - system.now();
  if (rest > 0) system.sleep(rest);
  turnBegan = undefined;
  if (timer.repeats) schedule(timer);
  Reflect.apply(timer.callback, undefined, timer.args ?? []);
}

/** Keeps the call from ending before a promise has settled. */
export function waitUntil(promise) {
  awaited++;
  Promise.resolve(promise).finally(() => awaited--);
}

/** Runs jobs, and throws what any unhandled promise is rejected with. */
function runJobs() {
  system.runJobs();
  if (unhandled.size > 0) throw unhandled.values().next().value;
}

/** Runs jobs and timers until a value is there, and returns it. Other work may be left. */
export function valueOf(value) {
  if (typeof value?.then !== "function") return value;
  const promise = Promise.resolve(value);
  for (;;) {
    runJobs();
    const result = system.resultOf(promise, PENDING);
    if (result !== PENDING) return result;
    runNextTimer();
  }
}

/** The same, but it ends the call's work: it waits for what `waitUntil` was given, and drops the timers that are left. */
export function settle(value) {
  value = valueOf(value);
  for (runJobs(); awaited > 0; runJobs()) runNextTimer();
  if (timers.length > 0) dropTimers();
  turnBegan = undefined;
  return value;
}

function dropTimers() {
  const missed = timers.splice(0).filter((timer) => !timer.isQuiet).length;
  if (missed > 0) host.log_info(`the handler has ended before ${missed} of its timers, which are dropped: await them, or use waitUntil`);
}

/** Forgets what a failed handler has left, in an instance that is called again. */
export function reset() {
  timers.length = awaited = 0;
  turnBegan = undefined;
  unhandled.clear();
}
