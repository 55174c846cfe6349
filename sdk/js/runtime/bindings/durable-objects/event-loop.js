// The event loop of a live object, and `blockConcurrencyWhile`.
//
// A turn is one event, timer or operation callback, with all the microtasks that follow it. Storage calls settle within
// their turn, so nothing else can run between a `get` and the `put` after it. The host commits whole turns.
import { host, system } from "orama:native";
import { bind } from "../../async-context.js";
import { CALLERS_LEFT } from "../../frames.js";
import { enterObject } from "../../loop.js";
import { setObjectLoop, trackReadAhead, waiting } from "../../operations.js";
import { report } from "../../report.js";
import { advance as advanceStatements } from "../../sql-queue.js";
import { deferBlockingCalls } from "./blocking-calls.js";
import { commitWith } from "./commit-with.js";
import { trackBody } from "./dropped-bodies.js";
import { errorMessage } from "./messages.js";
import { atTurnEnd } from "./turn.js";

// biome-ignore lint/suspicious/noShadowRestrictedNames: a script may replace the global.
const { Promise } = globalThis;
const LOCK_MAX_MS = 30_000;
/** After this many events in a row, timers and operations have their turn. */
const EVENTS_PER_ROUND = 16;
/** With more open response bodies than this, the oldest that have no reader and a full buffer are cancelled. */
const BODIES_SOFT_MAX = 256;
/** With more than this, so are those that wait for data. An instance has 1000 descriptors. */
const BODIES_HARD_MAX = 900;

/**
 * A running callback of `blockConcurrencyWhile`. Only work that began after it may run.
 * @typedef {object} Lock
 * @property {number} epoch
 * @property {number} lastTimerId
 * @property {Map<number, () => void>} heldOperations The callbacks that were waiting when it began.
 * @property {number} deadline
 */
/** @typedef {{ epoch: number, run: () => void }} Task A callback, and the value of `epoch` when its work began. */

/** @type {ReturnType<typeof enterObject>} */
let shared;
/** @type {ReturnType<typeof trackReadAhead>} */
let readAhead;
/** The number of locks that have begun. */
let epoch = 0;
/** @type {Lock[]} Each is nested in the one before it. */
const locks = [];
/** @type {Task[]} Calls of `blockConcurrencyWhile` whose callback has not begun. */
const lockRequests = [];
/** @type {(() => void)[]} The calls that `later` has deferred in this turn. */
const calls = [];
/** @type {Task[]} The results of `inOwnTurn`. */
const results = [];
/** @type {WeakSet<() => void>} Callbacks of operations that run no code of the script. */
const neverHeld = new WeakSet([advanceStatements]);
/** @type {{ timer: import("../../timer-queue.js").Timer, order: number }[]} Timers that a lock has postponed. */
const heldTimers = [];
let openEvents = 0;
/** Whether the host has been told about all turns so far since the loop last waited. */
let isSealed = false;

/** @type {(label: string, error: unknown) => void} */
export const logError = (label, error) => host.log_error(`${label}: ${report(error)}`);

export const eventStarted = () => void openEvents++;
export const eventEnded = () => void openEvents--;

/**
 * Resets the object. All its running and queued calls fail with the error.
 * @param {unknown} error
 * @returns {never}
 */
export function abort(error) {
  try {
    logError("the Durable Object was reset", error);
  } finally {
    host.durable_abort(errorMessage(error));
  }
  return system.exit(1);
}

/**
 * Keeps out all events, timers and operations that the callback did not start, until its promise settles.
 * @template T
 * @param {() => T} callback
 * @returns {Promise<Awaited<T>>}
 */
export function blockConcurrencyWhile(callback) {
  if (typeof callback !== "function") throw new TypeError("blockConcurrencyWhile needs a function");
  const bound = bind(callback);
  return new Promise((resolve) => lockRequests.push({ epoch, run: () => void runLocked(bound, resolve) }));
}

/** @param {() => unknown} callback @param {(value: any) => void} resolve */
async function runLocked(callback, resolve) {
  const heldOperations = new Map(waiting);
  for (const [descriptor, waiter] of heldOperations) {
    // These run no code of the script, and the callback may depend on them.
    const source = readAhead.get(descriptor)?.source;
    if (neverHeld.has(waiter) || source?.reads.length === 0) heldOperations.delete(descriptor);
  }
  const deadline = system.now() + LOCK_MAX_MS;
  const lock = { epoch: ++epoch, lastTimerId: shared.lastTimerId(), heldOperations, deadline };
  locks.push(lock);
  try {
    resolve(await callback());
  } catch (error) {
    abort(error);
  }
  locks.splice(locks.indexOf(lock), 1);
  for (const { timer, order } of heldTimers.splice(0)) if (shared.timers.has(timer.id)) reorder(timer, order);
}

/** @param {import("../../timer-queue.js").Timer} timer @param {number} order */
function reorder(timer, order) {
  shared.timers.remove(timer.id);
  timer.order = order;
  shared.timers.add(timer);
}

/** The first timer that may run. Held timers move to the end of the queue, where `clearTimeout` still finds them. */
function nextTimer() {
  const { timers } = shared;
  if (locks.length === 0) return timers.first;
  for (let timer; (timer = timers.first) && timer.order !== Infinity; ) {
    if (timer.id > locks[locks.length - 1].lastTimerId) return timer;
    heldTimers.push({ timer, order: timer.order });
    reorder(timer, Infinity);
  }
}

/** @param {Task} task */
const mayRun = (task) => locks.length === 0 || task.epoch >= locks[locks.length - 1].epoch;

/** Removes and returns the first task that may run. @param {Task[]} tasks */
function takeTask(tasks) {
  const index = tasks.findIndex(mayRun);
  return index < 0 ? undefined : tasks.splice(index, 1)[0];
}

/** @param {number} descriptor */
const isHeld = (descriptor) =>
  locks.length > 0 && locks[locks.length - 1].heldOperations.get(descriptor) === waiting.get(descriptor);

/** @type {import("../../operations.js").ObjectLoop["inOwnTurn"]} */
function inOwnTurn(promise) {
  const began = epoch;
  return new Promise((resolve, reject) => {
    promise.then(
      (value) => results.push({ epoch: began, run: () => resolve(value) }),
      (error) => results.push({ epoch: began, run: () => reject(error) }),
    );
  });
}

/** The argument of a host function, as the host would read it now. @param {unknown} value */
function captured(value) {
  if (value instanceof Uint8Array) return new Uint8Array(value);
  return typeof value === "object" && value !== null ? `${value}` : value;
}

/** @type {import("../../operations.js").ObjectLoop["later"]} */
function later(call, ...args) {
  const copies = args.map(captured);
  const { promise, resolve, reject } = Promise.withResolvers();
  calls.push(() => {
    try {
      resolve(call(...copies));
    } catch (error) {
      reject(error);
    }
  });
  return inOwnTurn(promise);
}

function makeCalls() {
  for (const call of calls.splice(0)) call();
}

/** @param {number} descriptor */
function neverHold(descriptor) {
  const waiter = waiting.get(descriptor);
  if (waiter) neverHeld.add(waiter);
}

function seal() {
  const isIdle =
    openEvents === 0 &&
    waiting.size === 0 &&
    (!shared.timers.first || !shared.timers.hasActive) &&
    locks.length + lockRequests.length + calls.length + results.length === 0;
  // Nothing is left to settle the promises of `waitUntil`, and they must not pile up.
  if (isIdle && shared.backgroundWork.size > 0) shared.backgroundWork.clear();
  host.durable_seal(isIdle);
  isSealed = true;
}

/**
 * Runs a turn, makes the calls that it has deferred, and then begins the locks that it has asked for.
 * @param {(() => void) | undefined} callback
 */
function turn(callback) {
  while (callback) {
    shared.beginTurn();
    try {
      callback();
    } catch (error) {
      shared.uncaught("uncaught exception", error);
    }
    shared.runJobs();
    while (atTurnEnd.length > 0) atTurnEnd.pop()?.();
    seal();
    if (calls.length > 0) callback = makeCalls;
    else callback = lockRequests.length > 0 ? takeTask(lockRequests)?.run : undefined;
  }
}

/** How long the loop may wait for an operation, in milliseconds. */
function timeout() {
  if (results.length > 0 && results.some(mayRun)) return 0;
  const due = Math.min(nextTimer()?.due ?? Infinity, locks[0]?.deadline ?? Infinity);
  return due === Infinity ? due : Math.max(due - system.now(), 0);
}

/** Runs the callbacks of the ready operations. @param {number[]} descriptors */
function runOperations(descriptors) {
  // A turn may close a descriptor, and the next operation may get its number.
  const callbacks = descriptors.map((descriptor) => waiting.get(descriptor));
  for (let at = 0; at < descriptors.length; at++) {
    const descriptor = descriptors[at];
    if (!callbacks[at] || waiting.get(descriptor) !== callbacks[at] || isHeld(descriptor)) continue;
    waiting.delete(descriptor);
    turn(callbacks[at]);
  }
}

/** Frees the descriptors of the response bodies that the script keeps, but does not read. */
function cancelUnreadBodies() {
  for (const [descriptor, { source, stop }] of readAhead) {
    if (readAhead.size <= BODIES_SOFT_MAX) return;
    if (source.reader || (waiting.has(descriptor) && readAhead.size <= BODIES_HARD_MAX)) continue;
    turn(() => stop(new TypeError("the response's body was cancelled, because too many bodies were left unread")));
  }
}

/** Runs the timers that are due, but none that these set. */
function runTimers() {
  const now = system.now();
  const lastId = shared.lastTimerId();
  for (let timer; (timer = nextTimer()) && timer.due <= now && timer.id <= lastId; ) {
    const { callback, args } = timer;
    shared.timers.remove(timer.id);
    shared.beginTurn();
    if (timer.kind === "interval") shared.schedule(timer);
    turn(() => Reflect.apply(callback, undefined, args));
  }
}

/**
 * Runs until the host stops the instance.
 * @param {() => (() => void) | undefined} takeEvent Returns the first turn of the next event, if there is one.
 * @param {(event: number) => void} callerLeft
 * @returns {never}
 */
export function runLoop(takeEvent, callerLeft) {
  shared = enterObject();
  readAhead = trackReadAhead();
  setObjectLoop({ commitWith, later, inOwnTurn, neverHold, trackBody });
  deferBlockingCalls(later);
  const mailbox = host.durable_mailbox_start();
  let hasMail = true;
  seal();
  for (;;) {
    for (let count = 0; hasMail && locks.length === 0 && count < EVENTS_PER_ROUND; count++) {
      const event = takeEvent();
      if (event) turn(event);
      else hasMail = false;
    }

    const descriptors = waiting.size > 0 ? [...waiting.keys()].filter((descriptor) => !isHeld(descriptor)) : [];
    descriptors.push(mailbox);
    if (!isSealed) seal();
    const ready = system.poll(descriptors, hasMail && locks.length === 0 ? 0 : timeout());
    isSealed = false;
    if (ready.includes(mailbox)) {
      const frame = system.readFrame(mailbox);
      if (frame === null) system.exit(0);
      if (frame?.kind === CALLERS_LEFT)
        for (const event of new Uint32Array(frame.data.slice().buffer))
          results.push({ epoch: 0, run: () => callerLeft(event) });
      hasMail = true;
    }

    if (waiting.size > 0) runOperations(ready);
    for (let count = results.length; count > 0; count--) turn(takeTask(results)?.run);
    if (shared.timers.first) runTimers();
    if (readAhead.size > BODIES_SOFT_MAX) cancelUnreadBodies();
    if (locks.length > 0 && system.now() >= locks[0].deadline) {
      abort(
        new Error(
          "A call to blockConcurrencyWhile() in a Durable Object waited for too long. The call was canceled and the " +
            "Durable Object was reset.",
        ),
      );
    }
  }
}
