// The runtime's `node:util`, and the rest from unenv.
import own from "node:util";
import original from "unenv/node/util";

export * from "unenv/node/util";
export { callbackify, debuglog, deprecate, format, inherits, inspect, promisify } from "node:util";

export const types = { ...original.types, ...own.types };

const keysOf = (object) => Reflect.ownKeys(object).filter(Object.prototype.propertyIsEnumerable, object);

/** Deep equality. `pending` holds the pairs currently being compared, to detect cycles. */
function equal(a, b, pending) {
  if (Object.is(a, b) || pending.some((pair) => pair[0] === a && pair[1] === b)) return true;
  if (typeof a !== "object" || typeof b !== "object" || !a || !b) return false;
  if (Object.getPrototypeOf(a) !== Object.getPrototypeOf(b)) return false;
  const same = (first, second) => equal(first, second, [...pending, [a, b]]);
  if (Array.isArray(a) && a.length !== b.length) return false;
  if ((types.isDate(a) || types.isBoxedPrimitive(a)) && !Object.is(a.valueOf(), b.valueOf())) return false;
  if ([RegExp, Error, URL].some((kind) => a instanceof kind) && `${a}` !== `${b}`) return false;
  if (types.isAnyArrayBuffer(a) && !same(new Uint8Array(a), new Uint8Array(b))) return false;
  if (types.isMap(a) || types.isSet(a)) {
    const unmatched = [...b];
    for (const item of a) {
      const at = unmatched.findIndex((other) => same(item, other));
      if (at < 0) return false;
      unmatched.splice(at, 1);
    }
    if (unmatched.length > 0) return false;
  }
  const keys = keysOf(a);
  return keys.length === keysOf(b).length && keys.every((key) => Object.hasOwn(b, key) && same(a[key], b[key]));
}

/** Replaces unenv's version, which compares JSON and so depends on key order and ignores the contents of sets. */
export const isDeepStrictEqual = (a, b) => equal(a, b, []);

export default { ...original, ...own, types, isDeepStrictEqual };
