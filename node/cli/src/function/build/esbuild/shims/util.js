// The runtime's `node:util`, and the rest from unenv.
import own from "node:util";
import { deepStrictEqual } from "unenv/node/assert";
import original from "unenv/node/util";

export * from "unenv/node/util";
export { callbackify, debuglog, deprecate, format, inherits, inspect, promisify } from "node:util";

export const types = { ...original.types, ...own.types };

export function isDeepStrictEqual(first, second) {
  try {
    deepStrictEqual(first, second);
    return true;
  } catch {
    return false;
  }
}

export default { ...original, ...own, types, isDeepStrictEqual };
