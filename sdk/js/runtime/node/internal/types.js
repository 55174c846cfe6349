// `util.types`. A built-in method that accepts only its own kind of object cannot be fooled by a tag or a prototype.

/** @type {(Class: any, member: string) => (value: unknown) => boolean} */
function accepting(Class, member) {
  const { get, value: method = get } = Object.getOwnPropertyDescriptor(Class.prototype, member) ?? {};
  return (value) => {
    // A failure is slow, so plain objects are ruled out first.
    if (typeof value !== "object" || !(value instanceof Class)) return false;
    try {
      method.call(value);
      return true;
    } catch {
      return false;
    }
  };
}

/** @type {(...tags: string[]) => (value: unknown) => boolean} */
const tagged =
  (...tags) =>
  (value) =>
    Object(value) === value && tags.includes(Object.prototype.toString.call(value).slice(8, -1));

const typedArrayTag = Object.getOwnPropertyDescriptor(Object.getPrototypeOf(Uint8Array.prototype), Symbol.toStringTag);
const typedArrayKind = (/** @type {unknown} */ value) => typedArrayTag?.get?.call(value);
const BOXED = [BigInt, Boolean, Number, String, Symbol];

/** @type {Record<string, (value: unknown) => boolean>} */
export const types = {
  isAnyArrayBuffer: (value) => types.isArrayBuffer(value) || types.isSharedArrayBuffer(value),
  isArgumentsObject: tagged("Arguments"),
  isArrayBuffer: accepting(ArrayBuffer, "byteLength"),
  isArrayBufferView: ArrayBuffer.isView,
  isAsyncFunction: tagged("AsyncFunction", "AsyncGeneratorFunction"),
  isBoxedPrimitive: (value) => BOXED.some(({ name }) => types[`is${name}Object`](value)),
  isCryptoKey: tagged("CryptoKey"),
  isDataView: accepting(DataView, "buffer"),
  isDate: accepting(Date, "getTime"),
  isEventTarget: (value) => value instanceof globalThis.EventTarget,
  isExternal: () => false,
  isGeneratorFunction: tagged("GeneratorFunction", "AsyncGeneratorFunction"),
  isGeneratorObject: tagged("Generator", "AsyncGenerator"),
  isKeyObject: tagged("KeyObject"),
  isMap: accepting(Map, "size"),
  isMapIterator: tagged("Map Iterator"),
  isModuleNamespaceObject: tagged("Module"),
  isNativeError: tagged("Error"),
  isPromise: tagged("Promise"),
  // A script cannot tell, and packages only ask in order to avoid a trap.
  isProxy: () => false,
  isRegExp: accepting(RegExp, "source"),
  isSet: accepting(Set, "size"),
  isSetIterator: tagged("Set Iterator"),
  isSharedArrayBuffer: accepting(SharedArrayBuffer, "byteLength"),
  isTypedArray: (value) => typedArrayKind(value) !== undefined,
  isWeakMap: accepting(WeakMap, "has"),
  isWeakSet: accepting(WeakSet, "has"),
};
for (const Class of BOXED) types[`is${Class.name}Object`] = accepting(Class, "valueOf");
for (const kind of "BigInt64 BigUint64 Float16 Float32 Float64 Int8 Int16 Int32 Uint8 Uint8Clamped Uint16 Uint32".split(
  " ",
))
  types[`is${kind}Array`] = (value) => typedArrayKind(value) === `${kind}Array`;
