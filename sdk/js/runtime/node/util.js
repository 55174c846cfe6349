// `node:util`: the functions that unenv lacks or implements differently from Node. A bundle gets the rest from unenv.
import { formatWithOptions, inspect } from "./internal/inspect.js";
import { types } from "./internal/types.js";

export { formatWithOptions, inspect, types };

export const { TextDecoder, TextEncoder } = /** @type {any} */ (globalThis);
export const format = (...values) => formatWithOptions({}, ...values);
export const debuglog = () => Object.assign(() => {}, { enabled: false });
export const deprecate = (original) => original;

export function inherits(child, parent) {
  child.super_ = parent;
  Object.setPrototypeOf(child.prototype, parent.prototype);
}

export function promisify(original) {
  /** @this {unknown} */
  function promisified(...args) {
    return new Promise((resolve, reject) => {
      original.call(this, ...args, (error, value) => (error ? reject(error) : resolve(value)));
    });
  }
  if (original === globalThis.setTimeout) return (delay, value) => new Promise((done) => original(done, delay, value));
  return original[promisify.custom] ?? promisified;
}
promisify.custom = Symbol.for("nodejs.util.promisify.custom");

export function callbackify(original) {
  /** @this {unknown} */
  return function (...args) {
    const callback = args.pop();
    original.apply(this, args).then(
      (value) => callback(null, value),
      (reason) => {
        const code = "ERR_FALSY_VALUE_REJECTION";
        callback(reason || Object.assign(new Error("Promise was rejected with falsy value"), { code, reason }));
      },
    );
  };
}

export default {
  ...{ TextDecoder, TextEncoder, callbackify, debuglog, deprecate },
  ...{ format, formatWithOptions, inherits, inspect, promisify, types },
};
