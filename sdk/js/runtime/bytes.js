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
