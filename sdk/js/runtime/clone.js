// `structuredClone`.
import { Blob, File } from "./blob.js";

const ERRORS = { EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError };
const WRAPPERS = [Boolean, Number, String, BigInt];

/** The method key of transferable objects. The method returns the new object and a function that moves the state. */
export const TRANSFER = Symbol();

const uncloneable = (subject) => new DOMException(`${subject} could not be cloned.`, "DataCloneError");

export function structuredClone(...args) {
  if (args.length === 0) throw new TypeError("structuredClone needs a value");
  return cloneAndTransfer(args[0], [...(args[1]?.transfer ?? [])]).copy;
}

/** Returns the copy, and the new objects that replace those in `transfer`. Nothing is moved if cloning fails. */
export function cloneAndTransfer(value, transfer) {
  const copies = new Map();
  const moves = transfer.map((item) => {
    const isBuffer = item instanceof ArrayBuffer;
    const [successor, move] = (isBuffer ? [copyBuffer(item), () => item.transfer(0)] : item[TRANSFER]?.()) ?? [];
    if (!successor || copies.has(item)) throw new DOMException("An object could not be transferred.", "DataCloneError");
    copies.set(item, successor);
    return move;
  });
  const copy = clone(value, copies);
  for (const move of moves) move();
  return { copy, successors: transfer.map((item) => copies.get(item)) };
}

function copyBuffer(buffer) {
  if (buffer.detached) throw uncloneable("A detached ArrayBuffer");
  const copy = new ArrayBuffer(buffer.byteLength, buffer.resizable ? { maxByteLength: buffer.maxByteLength } : {});
  new Uint8Array(copy).set(new Uint8Array(buffer));
  return copy;
}

function copyView(view, buffer) {
  try {
    view.at ? view.at(0) : view.byteLength;
  } catch {
    throw uncloneable("A view beyond the end of its buffer");
  }
  // No API tells whether a view is length-tracking, so assume it is if it ends where its resizable buffer ends.
  const tracksLength = buffer.resizable && view.byteOffset + view.byteLength === buffer.byteLength;
  const View = globalThis[view[Symbol.toStringTag]];
  return new View(buffer, view.byteOffset, tracksLength ? undefined : (view.length ?? view.byteLength));
}

/** Copies an object that contains no other values. Returns undefined for an ordinary object. */
function copyLeaf(value) {
  if (value instanceof Date) return new Date(value);
  if (value instanceof RegExp) return new RegExp(value.source, value.flags);
  if (value instanceof ArrayBuffer) return copyBuffer(value);
  if (value instanceof File) return new File([value], value.name, value);
  if (value instanceof Blob) return new Blob([value], value);
  if (WRAPPERS.some((kind) => value instanceof kind)) return Object(value.valueOf());
  // The remaining built-in classes, such as Promise and Response, have state that cannot be copied.
  const name = value[Symbol.toStringTag];
  if (typeof name !== "string" || !globalThis[name]?.prototype || !(value instanceof globalThis[name])) return;
  if (name === "CryptoKey" || name === "SharedArrayBuffer") return value;
  throw uncloneable(`#<${name}>`);
}

const define = (object, key, value, enumerable) =>
  Object.defineProperty(object, key, { value, enumerable, writable: true, configurable: true });

function clone(value, copies) {
  const type = typeof value;
  if (type === "function" || type === "symbol") throw uncloneable(String(value));
  if (type !== "object" || value === null) return value;
  let copy = copies.get(value);
  if (copy) return copy;
  const isArray = Array.isArray(value);
  if (!isArray && Object.getPrototypeOf(value) !== Object.prototype) copy = cloneInstance(value, copies);
  if (copy) return copy;
  copies.set(value, (copy = isArray ? new Array(value.length) : {}));
  for (const key of Object.keys(value)) {
    const item = clone(value[key], copies);
    // An assignment to `__proto__` would change the prototype.
    if (key === "__proto__") define(copy, key, item, true);
    else copy[key] = item;
  }
  return copy;
}

function cloneInstance(value, copies) {
  const cloneItem = (item) => clone(item, copies);
  const register = (copy) => (copies.set(value, copy), copy);
  if (ArrayBuffer.isView(value)) return register(copyView(value, cloneItem(value.buffer)));
  if (value instanceof Map) {
    const copy = register(new Map());
    for (const [key, item] of [...value]) copy.set(cloneItem(key), cloneItem(item));
    return copy;
  }
  if (value instanceof Set) {
    const copy = register(new Set());
    for (const item of [...value]) copy.add(cloneItem(item));
    return copy;
  }
  if (value instanceof DOMException) return register(new DOMException(value.message, value.name));
  if (value instanceof Error) {
    const Kind = Object.hasOwn(ERRORS, value.name) ? ERRORS[value.name] : Error;
    const copy = register(new Kind(Object.hasOwn(value, "message") ? value.message : undefined));
    define(copy, "stack", value.stack, false);
    return "cause" in value ? define(copy, "cause", cloneItem(value.cause), false) : copy;
  }
  return register(copyLeaf(value));
}
