// Sends SQL to the host. Requests wait in a queue and run one at a time, so they keep their order. Consecutive single
// reads are batched into one host call.
import { host, system } from "orama:native";
import { calls } from "./host-calls.js";
import { atTopLevel, finished, keepRunning } from "./loop.js";
import { close, inObject, onEnd } from "./operations.js";
import { throwLastError } from "./platform.js";

// biome-ignore lint/suspicious/noShadowRestrictedNames: a script may replace the global.
const { Promise } = globalThis;

/** The kinds of `db_start`, and the blocking host function for each. To the host, the last two are the same kind. */
export const [QUERIES, TRANSACTION, STATEMENTS, INTERACTIVE, INTERACTIVE_D1] = [0, 1, 2, 3, 4];
const BLOCKING = ["db_query_batch", "db_transaction", "db_statements", "db_interactive", "db_interactive"];
/** Access modes: a single read that may be batched, reads that must not be batched, and a possible write. */
export const [READ, READ_ALONE, WRITE] = [0, 1, 2];
/** `db_start` returns this instead of a descriptor if the result is ready. */
const ENDED = 1;
/** A longer queue blocks the script. Sizes are in characters. */
const [QUEUED_MAX, QUEUED_SIZE_MAX] = [1000, 4 << 20];
const [COMBINED_MAX, COMBINED_SIZE_MAX] = [100, 256 << 10];

/** @typedef {{ kind: number, ops: string, access: number, resolve: Function, reject: Function }} Queued */
/** @typedef {Queued & { envelope: any }} Leading */

/** @type {Queued[]} It begins with the requests that are running. */
const queue = [];
let queuedSize = 0;
let queuedWrites = 0;
/** @type {{ count: number, descriptor: number } | undefined} */
let running;

export const resolved = Promise.resolve();

/**
 * A faster `items.map(toText).join()`. `for…of` and array destructuring are also slow in the interpreter, so single
 * reads avoid them.
 * @template T
 * @param {readonly T[]} items
 * @param {(item: T, index: number) => string} toText
 */
export function joined(items, toText) {
  let text = items.length > 0 ? toText(items[0], 0) : "";
  for (let at = 1; at < items.length; at++) text += `,${toText(items[at], at)}`;
  return text;
}

/** In a response, a BLOB is base64, as over HTTP. `JSON.stringify` would write an object with a key for each byte. */
const AS_BASE64 = {
  /** @this {Uint8Array} */
  value() {
    return this.toBase64();
  },
};
const toBytes = (/** @type {{ blob: string }} */ value) =>
  Object.defineProperty(Uint8Array.fromBase64(value.blob), "toJSON", AS_BASE64);

/** D1's statements follow D1. The others have exact values, and are bound by number. */
const requestOf = (kind, ops) =>
  kind === STATEMENTS ? `{"ops":[${ops}]}` : kind < STATEMENTS ? `{"exact_ops":[${ops}]}` : ops;
/** @param {number} kind @param {Uint8Array | null} bytes */
export const parse = (kind, bytes) =>
  system.parseEnvelope(bytes ?? throwLastError(), kind === STATEMENTS || kind === INTERACTIVE_D1 ? undefined : toBytes);
const callBlocking = (kind, ops) => host[BLOCKING[kind]](requestOf(kind, ops));

/**
 * Runs a request, and returns the host's envelope or a promise of it.
 * @param {number} kind
 * @param {string} ops The JSON of the statements, separated by commas. For an interactive kind, the whole request.
 * @param {number} access
 * @param {boolean} [isDue] Whether a Durable Object's turn has ended. The queue may block, which would split the turn.
 */
export function sendSql(kind, ops, access, isDue) {
  // The top level's error must name the caller's line. Unit tests, which have no operations, never leave the top level.
  if (atTopLevel) return parse(kind, callBlocking(kind, ops));
  if (inObject && !isDue) return inObject.later(sendSql, kind, ops, access, true);
  if (queue.length >= QUEUED_MAX || queuedSize > QUEUED_SIZE_MAX)
    blockUntil(() => queue.length < QUEUED_MAX && queuedSize <= QUEUED_SIZE_MAX);
  const envelope = new Promise((resolve, reject) => queue.push({ kind, ops, access, resolve, reject }));
  queuedSize += ops.length;
  if (access === WRITE && queuedWrites++ === 0) keepRunning(queue);
  if (access !== READ) startNext();
  // Start in a microtask, so that the other reads of a `Promise.all` join the batch.
  else if (queue.length === 1) resolved.then(startNext);
  return envelope;
}

/**
 * A cheaper `sendSql` for a single read that finds the queue empty, which needs no promise if the host responds at once.
 * The caller awaits `resolved`, so that other reads can join the batch, and then calls `startLeading`.
 * @param {number} kind
 * @param {string} ops
 * @returns {Leading | undefined} Undefined if the read needs `sendSql`.
 */
export function queueLeading(kind, ops) {
  if (queue.length > 0 || inObject || atTopLevel) return;
  queuedSize = ops.length;
  const request = { kind, ops, access: READ, resolve: keepEnvelope, reject: keepError, envelope: undefined };
  queue.push(request);
  return request;
}

/** @this {Leading} */
function keepEnvelope(envelope) {
  this.envelope = envelope;
}

/** @this {Leading} */
function keepError(error) {
  this.envelope = new Promise((_, reject) => reject(error));
}

/**
 * Returns the host's envelope or a promise of it.
 * @param {Leading} request
 */
export function startLeading(request) {
  if (queue.length === 1 && queue[0] === request && !running) {
    const descriptor = tryStart(request.kind, request.ops);
    if (descriptor === ENDED) {
      dequeue();
      return parse(request.kind, host.db_finish());
    }
    track(descriptor, 1, request.kind, request.ops);
  } else startNext();
  return request.envelope ?? promiseOf(request);
}

const promiseOf = (/** @type {Queued} */ request) =>
  new Promise((resolve, reject) => {
    request.resolve = resolve;
    request.reject = reject;
  });

/** How many requests from the head of the queue go into the next call. */
function combinable() {
  const { kind } = queue[0];
  let count = 0;
  for (let size = 0; count < queue.length && count < COMBINED_MAX; count++) {
    const request = queue[count];
    size += request.ops.length;
    if (request.access !== READ || request.kind !== kind || size > COMBINED_SIZE_MAX) break;
  }
  return count || 1;
}

function startNext() {
  while (!running && queue.length > 0) {
    const count = queue.length === 1 ? 1 : combinable();
    const { kind } = queue[0];
    let { ops } = queue[0];
    for (let at = 1; at < count; at++) ops += `,${queue[at].ops}`;
    track(tryStart(kind, ops), count, kind, ops);
  }
}

/** Settles the first `count` requests or waits for them, according to the result of `tryStart`. */
function track(descriptor, count, kind, ops) {
  if (descriptor === ENDED) return settle(count, host.db_finish);
  // The request could not be started. Fall back to the blocking call, which returns a detailed error.
  if (!descriptor) return settle(count, () => callBlocking(kind, ops));
  running = { count, descriptor };
  onEnd(descriptor, advance);
}

export function advance() {
  finishRunning();
  startNext();
}

function tryStart(kind, ops) {
  try {
    return host.db_start(kind === INTERACTIVE_D1 ? INTERACTIVE : kind, requestOf(kind, ops));
  } catch {
    return 0;
  }
}

/** Settles the running requests, blocking until their operation has finished. */
function finishRunning() {
  if (!running) return;
  const { count, descriptor } = running;
  running = undefined;
  settle(count, host.db_finish);
  close(descriptor);
}

/**
 * Settles the first requests of the queue.
 * @param {number} count
 * @param {() => Uint8Array | null} response
 */
function settle(count, response) {
  let envelope;
  try {
    envelope = parse(queue[0].kind, response());
  } catch (error) {
    while (count-- > 0) dequeue().reject(error);
    return;
  }
  if (count === 1 || envelope.code === "UNAVAILABLE") {
    while (count-- > 0) dequeue().resolve(envelope);
    return;
  }
  const again = [];
  for (let at = 0; at < count; at++) {
    const request = dequeue();
    const result = envelope.results[at];
    if (isFinal(result, at)) request.resolve({ results: [result] });
    else again.push(request);
  }
  if (again.length === 0) return;
  for (const request of again) {
    request.access = READ_ALONE;
    queuedSize += request.ops.length;
  }
  queue.unshift(...again);
}

/** False for a read that may have failed only because it was batched. Such a read is retried alone. */
const isFinal = (result, at) =>
  result && (!result.error || result.code === "INVALID_ARGUMENT" || (at === 0 && result.code === "DEADLINE_EXCEEDED"));

function dequeue() {
  const request = /** @type {Queued} */ (queue.shift());
  queuedSize -= request.ops.length;
  if (request.access === WRITE && --queuedWrites === 0) finished(queue);
  return request;
}

function blockUntil(isDone) {
  for (startNext(); !isDone(); startNext()) finishRunning();
}

export const hasQueuedWrites = () => queuedWrites > 0;

/** Blocks until the queued SQL writes have ended. */
export function finishWrites() {
  if (queuedWrites > 0) blockUntil(() => queuedWrites === 0);
}

/**
 * Waits for queued SQL writes and returns `calls`, so that a visible side effect cannot overtake those writes. A Durable
 * Object must not block within a turn, so it waits when it makes the deferred call.
 */
export function afterWrites() {
  if (queuedWrites > 0 && !inObject) finishWrites();
  return calls;
}

/** Blocks until all statements issued so far have ended. */
export function finishStatements() {
  if (queue.length > 0) blockUntil(() => queue.length === 0);
}

/** Drops the reads that were never awaited, when the host cancels the invocation's operations. */
export function forgetStatements() {
  if (queue.length === 0) return;
  queue.length = queuedSize = queuedWrites = 0;
  running = undefined;
}
