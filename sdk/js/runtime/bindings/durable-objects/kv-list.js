// Lists a range of an object's keys, which are ordered by their UTF-8 bytes.
import { host } from "orama:native";
import { concat, decode, encode } from "../../bytes.js";
import { deserialize } from "./values.js";

const LIMIT_MAX = 2 ** 31 - 1;
/** An empty end means that the range has none. */
const UNBOUNDED = new Uint8Array();

/**
 * @param {Uint8Array} a
 * @param {Uint8Array} b
 */
export function compareKeys(a, b) {
  for (let at = 0; at < a.length && at < b.length; at++) if (a[at] !== b[at]) return a[at] - b[at];
  return a.length - b.length;
}

/** The smallest key that is larger than this one. @param {Uint8Array} key */
const successor = (key) => concat([key, [0]]);

/** The range of `list`'s options, from `start` up to but excluding `end`. Undefined if it is empty. */
function rangeOf({ start, startAfter, end, prefix }) {
  if (start !== undefined && startAfter !== undefined)
    throw new TypeError("list() cannot be called with both start and startAfter values.");
  let first =
    startAfter === undefined ? encode(start === undefined ? "" : `${start}`) : successor(encode(`${startAfter}`));
  let last = end === undefined ? undefined : encode(`${end}`);
  if (prefix !== undefined && `${prefix}` !== "") {
    const lowest = encode(`${prefix}`);
    const beyond = lowest.slice();
    // No byte of UTF-8 is 255, so this cannot overflow.
    beyond[beyond.length - 1]++;
    if (compareKeys(first, lowest) < 0) first = lowest;
    if (!last || compareKeys(beyond, last) < 0) last = beyond;
  }
  return last && compareKeys(last, first) <= 0 ? undefined : { start: first, end: last ?? UNBOUNDED };
}

/**
 * Checks the options at once, and reads the entries in batches as they are needed.
 * @returns {Iterable<[string, unknown]>}
 */
export function listEntries(options) {
  options ??= {};
  const range = rangeOf(options);
  const limit = options.limit === undefined ? LIMIT_MAX : Math.min(Math.trunc(options.limit), LIMIT_MAX);
  if (!(limit > 0)) throw new TypeError("List limit must be positive.");
  return range ? entriesIn(range, limit, Boolean(options.reverse)) : [];
}

/**
 * @param {{ start: Uint8Array, end: Uint8Array }} range
 * @param {number} limit
 * @param {boolean} reverse
 * @returns {Generator<[string, unknown]>}
 */
function* entriesIn({ start, end }, limit, reverse) {
  for (;;) {
    const batch = /** @type {Uint8Array} */ (host.durable_list(start, end, limit, reverse));
    const view = new DataView(batch.buffer, batch.byteOffset, batch.length);
    let at = 1;
    const nextField = () => {
      const from = at + 4;
      at = from + view.getUint32(at, true);
      return batch.subarray(from, at);
    };
    let key;
    for (; at < batch.length; limit--) {
      key = nextField();
      yield [decode(key), deserialize(nextField())];
    }
    const mayHaveMore = batch[0] === 1;
    // Nothing comes before the empty key, and as an end it would mean "unbounded".
    if (!mayHaveMore || !key || limit === 0 || (reverse && key.length === 0)) return;
    if (reverse) end = key;
    else start = successor(key);
  }
}
