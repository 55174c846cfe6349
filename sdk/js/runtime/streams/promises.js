// Promises for streams, which must keep working when a script replaces `Promise` or its `then`.

// biome-ignore lint/suspicious/noShadowRestrictedNames: keeps the native constructor.
const { Promise } = globalThis;
const { then } = Promise.prototype;

export const ignore = () => {};
export const later = queueMicrotask;
export const resolved = Promise.resolve.bind(Promise);
export const rejected = Promise.reject.bind(Promise);
/** @type {() => PromiseWithResolvers<any>} */
export const deferred = Promise.withResolvers.bind(Promise);
/** @type {(promise: Promise<any>, onValue?: (value: any) => any, onError?: (error: any) => any) => Promise<any>} */
export const upon = Function.prototype.call.bind(then);

/** Calls a function, if there is one, and returns its outcome as a promise. */
export function attempt(callback, argument) {
  try {
    return resolved(callback?.(argument));
  } catch (error) {
    return rejected(error);
  }
}

/** Like `upon(attempt(…), …)`, but creates no promise for a synchronous function. This runs for every chunk. */
export function run(callback, argument, onDone, onError) {
  let result;
  try {
    result = callback?.(argument);
  } catch (error) {
    result = rejected(error);
  }
  if (result === undefined) later(onDone);
  else upon(resolved(result), onDone, onError);
}

/** Like `upon(resolved(result), …)`, but with the standard's exact microtask timing, on which event order depends. */
export function after(result, onDone, onError) {
  upon(new Promise((resolve) => resolve(result)), onDone, onError);
}

/** The `closed` or `ready` promise. It is created on first use, and its rejection never counts as unhandled. */
export class LazyPromise {
  #status = "pending";
  #reason;
  #deferred;

  get promise() {
    if (!this.#deferred) {
      this.#deferred = deferred();
      upon(this.#deferred.promise, undefined, ignore);
      if (this.#status === "resolved") this.#deferred.resolve();
      if (this.#status === "rejected") this.#deferred.reject(this.#reason);
    }
    return this.#deferred.promise;
  }

  reset() {
    this.#status = "pending";
    this.#deferred = undefined;
  }

  resolve() {
    this.#status = "resolved";
    this.#deferred?.resolve();
  }

  /** Replaces the promise if it has already settled. */
  reject(reason) {
    if (this.#status !== "pending") this.#deferred = undefined;
    this.#status = "rejected";
    this.#reason = reason;
    this.#deferred?.reject(reason);
  }
}
