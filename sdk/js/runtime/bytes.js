// Bytes and UTF-8.
import { system } from "orama:native";

export const { encode, decode } = system;

export const isBinary = (value) => value instanceof ArrayBuffer || ArrayBuffer.isView(value);

/** The bytes of an ArrayBuffer or of a view of one, not copied. A detached buffer has none. */
export function bytesOf(source) {
  if (!isBinary(source)) throw new TypeError("expected an ArrayBuffer or a view of one, such as a Uint8Array");
  if (source.byteLength === 0) return new Uint8Array();
  if (source instanceof ArrayBuffer) return new Uint8Array(source);
  return new Uint8Array(source.buffer, source.byteOffset, source.byteLength);
}

export function concat(chunks) {
  const result = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
  let at = 0;
  for (const chunk of chunks) {
    result.set(chunk, at);
    at += chunk.length;
  }
  return result;
}

/** Makes classes look like Web IDL interfaces: their members are enumerable, and `Symbol.toStringTag` is their name. */
export function tag(...classes) {
  for (const { name, prototype } of classes) {
    for (const key of Object.getOwnPropertyNames(prototype))
      if (key !== "constructor") Object.defineProperty(prototype, key, { enumerable: true });
    Object.defineProperty(prototype, Symbol.toStringTag, { value: name, configurable: true });
  }
}

/** @type {(keepsNumbers: boolean) => (key: string, value: any, context?: any) => unknown} */
const exactIntegers = (keepsNumbers) => (_, value, context) => {
  if (!Number.isInteger(value) || Number.isSafeInteger(value) || !/^-?\d+$/.test(context.source)) return value;
  return keepsNumbers && context.source === `${value}` ? value : BigInt(context.source);
};

/**
 * Like `JSON.parse`, but an integer beyond 2^53 becomes a BigInt.
 * @param {Uint8Array} bytes
 * @param {boolean} keepsNumbers Except one that `JSON.stringify` may have written for a number.
 */
export const parseJson = (bytes, keepsNumbers = false) =>
  JSON.parse(decode(bytes), system.hasLongInteger(bytes) ? exactIntegers(keepsNumbers) : undefined);

/** A replacer that writes a BigInt as its digits. @param {string} _ @param {unknown} value */
export const withDigits = (_, value) =>
  typeof value === "bigint" ? /** @type {any} */ (JSON).rawJSON(`${value}`) : value;

/** Like `JSON.stringify`, but it can write the BigInts that `db` returns. @param {unknown} value */
export function responseJson(value) {
  try {
    // A replacer makes it several times as slow.
    return JSON.stringify(value);
  } catch (error) {
    if (!(error instanceof TypeError && error.message.includes("BigInt"))) throw error;
    return JSON.stringify(value, withDigits);
  }
}
