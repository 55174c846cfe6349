// Encodes and decodes the values of the module "orama". A value arrives whole, or the call fails.
import { system } from "orama:native";
import { described, invalid, typeOf } from "./arguments.js";
import { bytesOf, decode, isBinary, parseJson, withDigits } from "./bytes.js";

/** The types of which JSON keeps all that matters, even if they have no properties. */
const WHOLE_TYPES = ["Object", "Array", "String", "Number", "Boolean"];

/** @param {string} what @param {string} advice */
const lost = (what, advice) => invalid(`${what} cannot be stored as JSON: ${advice}`);

/**
 * A replacer that throws where `JSON.stringify` would drop or garble a value.
 * @this {any} The object that holds the value.
 * @param {string} key
 * @param {any} value The result of its `toJSON`, if it has one.
 */
export function keepWhole(key, value) {
  switch (typeof value) {
    case "number":
      if (!Number.isFinite(value)) throw lost(`${value}`, "use null or a string");
      return value;
    case "string":
      // A BLOB of a row would come back as text.
      return this[key] instanceof Uint8Array ? wholeObject(this[key]) : value;
    case "bigint":
      return withDigits(key, value);
    case "symbol":
      throw lost(described(value), "convert it to a string");
    case "function":
      // A class's arrow functions are its methods, and not its data.
      if (system.isPlainObject(this) || Array.isArray(this)) throw lost("a function", "call it, or leave it out");
      return undefined;
    case "object":
      if (value === null && this[key] instanceof Date) throw lost("an invalid Date", "use null");
      return value && wholeObject(value);
    default:
      return value;
  }
}

/** Whether an instance of a class shows its state only through getters. @param {object} value */
function hasOnlyHiddenState(value) {
  const prototype = Object.getPrototypeOf(value);
  if (prototype === null || prototype === Object.prototype || Object.keys(value).length > 0) return false;
  return Object.values(Object.getOwnPropertyDescriptors(prototype)).some((property) => property.get);
}

/** @param {any} value */
function wholeObject(value) {
  // Its message is not added, because it may be internal, and the value may go to end users.
  if (value instanceof Error) throw lost("an Error", "pass its message");
  const type = typeOf(value);
  if (type === "Object" && hasOnlyHiddenState(value)) throw lost("an object without public fields", "add `toJSON`");
  if (WHOLE_TYPES.includes(type)) return value;
  if (type === "Promise") throw lost("a promise", "await it");
  if (value instanceof Map || value instanceof Set) throw lost(described(value), "convert it to an array");
  if (isBinary(value)) throw lost(described(value), "pass the bytes on their own, or convert them to base64");
  // Built-in classes, such as Blob and Response, keep their content out of their properties.
  if (Object.keys(value).length === 0) throw lost(described(value), "pass its content");
  return value;
}

/**
 * Makes an encoder. Undefined gives an empty text.
 * @param {(this: any, key: string, value: any) => unknown} replacer It need not be called for plain JSON.
 * @returns {(value: unknown) => string}
 */
export function jsonEncoder(replacer) {
  const fallback = (/** @type {unknown} */ part) => JSON.stringify(part, replacer);
  return (value) => system.stringify(value, fallback);
}

export const toJson = jsonEncoder(keepWhole);

/** Passes bytes through, and serializes everything else as JSON. @param {unknown} value */
export function jsonOrBytes(value) {
  if (system.isPlainObject(value)) return toJson(value);
  if (typeof value === "bigint" && !("toJSON" in BigInt.prototype)) return `${value}`;
  return isBinary(value) ? bytesOf(value) : toJson(value);
}

/** Like `jsonOrBytes`, but also passes strings through. @param {unknown} value */
export const payload = (value) => (typeof value === "string" ? value : jsonOrBytes(value));

/**
 * Returns the function that converts bytes to a form. Call it first, so that a wrong form fails before any effect.
 * @param {unknown} form
 * @returns {(bytes: Uint8Array) => any}
 */
export function readerOf(form) {
  if (form === "text") return decode;
  if (form === "json") return readJson;
  if (form === "bytes") return readBytes;
  const found = typeof form === "string" ? form : described(form);
  throw invalid(`a value is read as "text", "json" or "bytes", not as ${found}`);
}

/** @param {Uint8Array} bytes */
const readJson = (bytes) => (bytes.length > 0 ? parseJson(bytes) : undefined);
/** @param {Uint8Array} bytes */
const readBytes = (bytes) => bytes;
