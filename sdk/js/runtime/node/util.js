// `node:util`: the functions that unenv lacks or implements differently from Node. A bundle gets the rest from unenv.
import * as log from "../inspect.js";

export const { TextDecoder, TextEncoder } = /** @type {any} */ (globalThis);
export const format = (...values) => log.format(values);
export const inspect = Object.assign((value) => log.inspect(value), {
  custom: Symbol.for("nodejs.util.inspect.custom"),
});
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
  return original[promisify.custom] ?? promisified;
}
promisify.custom = Symbol.for("nodejs.util.promisify.custom");

export function callbackify(original) {
  /** @this {unknown} */
  return function (...args) {
    const callback = args.pop();
    original.apply(this, args).then((value) => callback(null, value), callback);
  };
}

/** @returns {(value: unknown) => boolean} */
function hasTag(...tags) {
  return (value) => Object(value) === value && tags.includes(Object.prototype.toString.call(value).slice(8, -1));
}

export const types = {
  ...Object.fromEntries(
    ["ArrayBuffer", "DataView", "Date", "Map", "Promise", "RegExp", "Set", "Uint8Array", "CryptoKey", "KeyObject"].map(
      (tag) => [`is${tag}`, hasTag(tag)],
    ),
  ),
  ...Object.fromEntries(
    ["BigInt", "Boolean", "Number", "String", "Symbol"].map((tag) => [`is${tag}Object`, hasTag(tag)]),
  ),
  isAnyArrayBuffer: hasTag("ArrayBuffer", "SharedArrayBuffer"),
  isArrayBufferView: ArrayBuffer.isView,
  isAsyncFunction: hasTag("AsyncFunction", "AsyncGeneratorFunction"),
  isBoxedPrimitive: hasTag("BigInt", "Boolean", "Number", "String", "Symbol"),
  isGeneratorFunction: hasTag("GeneratorFunction", "AsyncGeneratorFunction"),
  isNativeError: hasTag("Error"),
  isTypedArray: (value) => ArrayBuffer.isView(value) && !(value instanceof DataView),
};

export default {
  ...{ TextDecoder, TextEncoder, callbackify, debuglog, deprecate },
  ...{ format, inherits, inspect, promisify, types },
};
