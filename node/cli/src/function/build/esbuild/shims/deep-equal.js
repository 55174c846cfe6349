// Deep equality, for `node:assert` and `node:util`. unenv compares JSON.
import { types } from "node:internal/types";

const tagOf = (/** @type {unknown} */ value) => Object.prototype.toString.call(value);
const bytesOf = (/** @type {any} */ value) => new Uint8Array(value.buffer ?? value, value.byteOffset, value.byteLength);

/** @type {(a: Iterable<unknown>, b: Iterable<unknown>, same: (a: unknown, b: unknown) => boolean) => boolean} */
function haveSameItems(a, b, same) {
  const unmatched = [...b];
  for (const item of a) {
    const at = unmatched.findIndex((other) => same(item, other));
    if (at < 0) return false;
    unmatched.splice(at, 1);
  }
  return unmatched.length === 0;
}

/**
 * @param {any} a
 * @param {any} b
 * @param {boolean} isStrict
 * @param {unknown[][]} pending The pairs that are being compared, to detect cycles.
 * @returns {boolean}
 */
export function isDeepEqual(a, b, isStrict, pending = []) {
  if (Object.is(a, b) || pending.some((pair) => pair[0] === a && pair[1] === b)) return true;
  // biome-ignore lint/suspicious/noDoubleEquals: `assert.deepEqual` is defined by it.
  if (Object(a) !== a && Object(b) !== b) return !isStrict && a == b;
  if (typeof a !== "object" || typeof b !== "object" || tagOf(a) !== tagOf(b)) return false;
  if (isStrict && Object.getPrototypeOf(a) !== Object.getPrototypeOf(b)) return false;
  const same = (first, second) => isDeepEqual(first, second, isStrict, [...pending, [a, b]]);
  if (Array.isArray(a) && a.length !== b.length) return false;
  if ((types.isDate(a) || types.isDate(b) || types.isBoxedPrimitive(a)) && !Object.is(a.valueOf(), b.valueOf()))
    return false;
  if ([RegExp, Error, URL].some((kind) => a instanceof kind) && `${a}` !== `${b}`) return false;
  if (a instanceof Error && !same(a.cause, b.cause)) return false;
  if ([WeakMap, WeakSet, Promise].some((kind) => a instanceof kind)) return false;
  if ((types.isAnyArrayBuffer(a) || types.isDataView(a)) && !same(bytesOf(a), bytesOf(b))) return false;
  if ((types.isMap(a) || types.isSet(a)) && !haveSameItems(a, b, same)) return false;
  const keysOf = (object) =>
    isStrict ? Reflect.ownKeys(object).filter(Object.prototype.propertyIsEnumerable, object) : Object.keys(object);
  const keys = keysOf(a);
  return keys.length === keysOf(b).length && keys.every((key) => Object.hasOwn(b, key) && same(a[key], b[key]));
}
