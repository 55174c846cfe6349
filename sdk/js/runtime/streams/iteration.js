// Conversions between readable streams and async iterators.
import { isObject } from "./arguments.js";
import { deferred, ignore, resolved, upon } from "./promises.js";
import { Source } from "./source.js";

const ASYNC_ITERATOR = Object.getPrototypeOf(Object.getPrototypeOf(async function* () {}).prototype);

/** Runs its calls one after another, and unlocks the stream at the end. */
export class StreamIterator {
  #source;
  #preventCancel;
  /** How many calls have not finished, and the promise of the latest. */
  #pending = 0;
  #latest;

  constructor(source, preventCancel) {
    source.lock();
    this.#source = source;
    this.#preventCancel = preventCancel;
  }

  #read = () => {
    const { promise, resolve, reject } = deferred();
    const chunk = (value) => (this.#pending--, resolve({ value, done: false }));
    const close = () => (this.#pending--, this.#unlock(), resolve({ value: undefined, done: true }));
    const error = (error) => (this.#pending--, this.#unlock(), reject(error));
    if (this.#source) this.#source.read({ chunk, close, error });
    else close();
    return promise;
  };

  #unlock() {
    this.#source?.unlock();
    this.#source = null;
  }

  next() {
    return (this.#latest = this.#pending++ > 0 ? upon(this.#latest, this.#read, this.#read) : this.#read());
  }

  return(value) {
    const end = () => {
      const cancelled = this.#source && !this.#preventCancel ? this.#source.cancel(value) : resolved();
      this.#unlock();
      return upon(cancelled, () => ({ value, done: true }));
    };
    // Never counted as finished, so that all later calls wait for it.
    return (this.#latest = this.#pending++ > 0 ? upon(upon(this.#latest, ignore, ignore), end) : end());
  }
}

Object.setPrototypeOf(StreamIterator.prototype, ASYNC_ITERATOR);
Reflect.deleteProperty(StreamIterator.prototype, "constructor");
Object.defineProperties(StreamIterator.prototype, {
  next: { enumerable: true },
  return: { enumerable: true },
  [Symbol.toStringTag]: { value: "ReadableStream AsyncIterator", configurable: true },
});

function checked(result) {
  if (!isObject(result)) throw new TypeError("an iterator and its results must be objects");
  return result;
}

/** The state of a stream that reads from an iterable or an async iterable. */
export function sourceFrom(iterable) {
  const asyncMethod = iterable?.[Symbol.asyncIterator];
  const isAsync = asyncMethod !== undefined && asyncMethod !== null;
  const method = isAsync ? asyncMethod : iterable?.[Symbol.iterator];
  if (typeof method !== "function") throw new TypeError("expected an iterable or an async iterable");
  const iterator = checked(method.call(iterable));
  const { next } = iterator;

  async function pull() {
    const result = checked(await next.call(iterator));
    if (result.done) source.close();
    else source.enqueue(isAsync ? result.value : await result.value);
  }

  async function cancel(reason) {
    const end = iterator.return;
    if (end !== undefined && end !== null) checked(await end.call(iterator, reason));
  }

  const source = new Source(pull, cancel, 0);
  return source.start();
}
