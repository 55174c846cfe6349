// The host's asynchronous operations. Each is a descriptor from which frames are read. Some also have an input.
import { system } from "orama:native";
import { FAILURE } from "./frames.js";

// biome-ignore lint/suspicious/noShadowRestrictedNames: a script may replace the global.
const { Promise } = globalThis;

/** @typedef {{ kind: number, data: Uint8Array<ArrayBuffer> }} Frame */

/**
 * The callback that `poll` runs when a descriptor is readable, or when a negated descriptor is writable.
 * @type {Map<number, () => void>}
 */
export const waiting = new Map();
/** The descriptor in `waiting` that does not keep the invocation alive, if there is one. */
let passiveDescriptor;
/**
 * Only in a Durable Object: the streams that read from a descriptor before they have a reader. Their waits must go on
 * during `blockConcurrencyWhile`. `stop` fails the stream and closes its descriptor.
 * @type {Map<number, { source: import("./streams/source.js").Source, stop: (reason: unknown) => void }> | undefined}
 */
export let readAhead;
/** @returns {NonNullable<typeof readAhead>} */
export const trackReadAhead = () => (readAhead = new Map());

/**
 * @typedef {object} ObjectLoop
 * @property {(call: (...args: any[]) => any, ...args: unknown[]) => Promise<any>} later Takes bytes and texts as they are now,
 *   and makes the call after the current turn. Calls keep their order, and must not run code of the script.
 * @property {<T>(promise: Promise<T>) => Promise<T>} inOwnTurn Settles like the promise, but in a turn of its own, and
 *   not during a `blockConcurrencyWhile` that begins after this call.
 * @property {(descriptor: number) => void} neverHold Lets the current wait for a descriptor end during
 *   `blockConcurrencyWhile`. Its callback must reach the script only through `inOwnTurn`.
 * @property {(descriptor: number, stream: ReadableStream, stop: (reason: unknown) => void, upload?: { hasEnded: boolean }) => void} trackBody
 *   Stops a body if the script drops it before its end. With a descriptor, it also adds it to `readAhead`.
 * @property {(first: any, args: any[]) => void} commitWith Implements the function of the module "orama".
 */
/**
 * Set only in a Durable Object, where the functions of host-calls.js return promises. Other functions must not
 * await their results: that takes time, and removes the caller from the stack of an error.
 * @type {ObjectLoop | undefined}
 */
export let inObject;
export const setObjectLoop = (/** @type {ObjectLoop} */ loop) => (inObject = loop);

/**
 * Registers a callback for the end of an operation without frames. This is much cheaper than an `Operation`.
 * @param {number} descriptor
 * @param {() => void} callback
 */
export function onEnd(descriptor, callback, keepsAlive = true) {
  waiting.set(descriptor, callback);
  if (!keepsAlive) passiveDescriptor = descriptor;
}

/**
 * Resolves when `poll` finds the descriptor ready, or after `stopWaiting`.
 * @param {number} descriptor Negated to wait for room to write.
 * @returns {Promise<void>}
 */
export const ready = (descriptor) => new Promise((resolve) => waiting.set(descriptor, resolve));

/** Ends the wait of `ready`, if there is one. @param {number} descriptor */
export function stopWaiting(descriptor) {
  waiting.get(descriptor)?.();
  waiting.delete(descriptor);
}

/** Stops an operation, and the wait for it. */
export function close(descriptor) {
  system.close(descriptor);
  waiting.delete(descriptor);
  if (descriptor === passiveDescriptor) passiveDescriptor = undefined;
}

export class Operation {
  /** @type {((frame: undefined) => void) | undefined} Resolves the latest call of `next`. */
  #resolve;
  #hasWaitedForRoom = false;
  /** 0 once it is closed. */
  descriptor;

  /** @param {number} descriptor The result of a `…_start` host function. */
  constructor(descriptor) {
    if (!descriptor)
      throw new RangeError(
        "too many open operations: an invocation can have 1000 fetches, queries and calls that are pending or unread",
      );
    this.descriptor = descriptor;
  }

  /**
   * The next frame, or undefined at the end and after `cancel`. Rejects if the operation failed. One call at a time.
   * Only `poll` settles it, so that a fast stream cannot starve timers.
   * @returns {Promise<Frame | undefined>}
   */
  next() {
    return new Promise((resolve, reject) => {
      if (!this.descriptor) return resolve(undefined);
      this.#resolve = resolve;
      waiting.set(this.descriptor, () => {
        try {
          resolve(this.#read());
        } catch (error) {
          reject(error);
        }
      });
    });
  }

  /**
   * Reads a frame that has begun to arrive. No JavaScript runs until all of it is there.
   * @returns {Frame | undefined}
   */
  #read() {
    try {
      while (this.descriptor) {
        const frame = system.readFrame(this.descriptor);
        if (frame?.kind === FAILURE) throw new Error(system.decode(frame.data));
        if (frame) return frame;
        if (frame === null) this.cancel();
        else system.poll([this.descriptor], Infinity);
      }
    } catch (error) {
      this.cancel();
      throw error;
    }
  }

  /**
   * Writes to the operation's input, and waits while that is full. Resolves to false if the operation takes no more
   * input, in which case `next` has the response or the reason. One call at a time.
   * @param {Uint8Array} bytes
   */
  async write(bytes) {
    while (this.descriptor) {
      const count = bytes.length > 0 ? system.send(this.descriptor, bytes) : 0;
      if (count < 0) return false;
      if (count === bytes.length) return true;
      bytes = bytes.subarray(count);
      this.#hasWaitedForRoom = true;
      await ready(-this.descriptor);
    }
    return false;
  }

  /** Marks the input as complete. An operation that is cancelled before this discards its input. */
  endInput() {
    if (this.descriptor) system.shutdown(this.descriptor);
  }

  /** Stops the operation and closes its descriptor, which also happens at its end and when it fails. */
  cancel() {
    if (!this.descriptor) return;
    if (waiting.has(this.descriptor)) this.#resolve?.(undefined);
    if (this.#hasWaitedForRoom) stopWaiting(-this.descriptor);
    readAhead?.delete(this.descriptor);
    close(this.descriptor);
    this.descriptor = 0;
  }
}

/** Whether something waits for an operation that keeps the invocation alive. */
export const hasPending = () => waiting.size > (waiting.has(passiveDescriptor) ? 1 : 0);

/** Whether something waits for any operation, so that `poll` may settle a promise. */
export const isWaiting = () => waiting.size > 0;

/**
 * Waits until an operation has a frame or the timeout expires, and settles pending `next` calls in call order. Returns
 * whether any operation was ready.
 * @param {number} [timeout] In milliseconds.
 */
export function poll(timeout = Infinity) {
  const descriptors = system.poll([...waiting.keys()], timeout);
  for (let at = 0; at < descriptors.length; at++) {
    const callback = waiting.get(descriptors[at]);
    waiting.delete(descriptors[at]);
    callback?.();
  }
  return descriptors.length > 0;
}

/** Forgets the calls of `next` at the end of an invocation, when the host cancels the operations. */
export function forgetOperations() {
  if (waiting.size > 0) waiting.clear();
}
