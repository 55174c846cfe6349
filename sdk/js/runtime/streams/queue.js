// The queue of a stream's chunks, and the queuing strategies that limit it.
import { tag } from "../bytes.js";
import { dictionary } from "./arguments.js";

/** A linked list, because `shift` moves all elements of an array. */
export class Queue {
  /** @type {any} */
  first = null;
  /** @type {any} */
  last = null;
  /** The sum of the sizes. */
  total = 0;

  push(value, size, request) {
    const entry = { value, size, request, next: null };
    if (this.last) this.last.next = entry;
    else this.first = entry;
    this.last = entry;
    this.total += size;
  }

  shift() {
    const entry = this.first;
    if (!(this.first = entry.next)) this.last = null;
    // Rounding can make the sum negative.
    if ((this.total -= entry.size) < 0) this.total = 0;
    return entry.value;
  }

  clear() {
    this.first = this.last = null;
    this.total = 0;
  }
}

export const isValidSize = (size) => size >= 0 && size !== Infinity;
export const invalidSize = () => new RangeError("the size of a chunk must be a finite, non-negative number");

function requiredMark(init) {
  const { highWaterMark } = dictionary(init, "the argument");
  if (highWaterMark === undefined) throw new TypeError("highWaterMark is required");
  return +highWaterMark;
}

// Both functions must have the name "size".
const BY_COUNT = { size: () => 1 };
const BY_LENGTH = { size: (chunk) => chunk.byteLength };

export class CountQueuingStrategy {
  #highWaterMark;

  constructor(init) {
    this.#highWaterMark = requiredMark(init);
  }

  get highWaterMark() {
    return this.#highWaterMark;
  }

  get size() {
    return BY_COUNT.size;
  }
}

export class ByteLengthQueuingStrategy {
  #highWaterMark;

  constructor(init) {
    this.#highWaterMark = requiredMark(init);
  }

  get highWaterMark() {
    return this.#highWaterMark;
  }

  get size() {
    return BY_LENGTH.size;
  }
}

tag(CountQueuingStrategy, ByteLengthQueuingStrategy);
