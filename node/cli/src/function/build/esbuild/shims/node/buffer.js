// unenv's `Buffer`, with base64url, and with the engine's conversions in place of loops in JavaScript.
import original, { Buffer } from "unenv/node/buffer";

export * from "unenv/node/buffer";

const { from, byteLength, isEncoding } = Buffer;
const { toString: slowToString, write } = Buffer.prototype;
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Like Node, this accepts both alphabets, skips other characters and stops at padding. */
function fromBase64(text) {
  const digits = text
    .split("=", 1)[0]
    .replaceAll("-", "+")
    .replaceAll("_", "/")
    .replace(/[^A-Za-z0-9+/]/g, "");
  return Uint8Array.fromBase64(digits.length % 4 === 1 ? digits.slice(0, -1) : digits);
}

/** Like Node, this stops at the first character that is not a digit. */
function fromHex(text) {
  const end = text.search(/[^0-9a-fA-F]|$/);
  return Uint8Array.fromHex(text.slice(0, end - (end % 2)));
}

const utf8 = { toBytes: (text) => encoder.encode(text), toText: (bytes) => decoder.decode(bytes) };
const NATIVE = new Map([
  ["utf8", utf8],
  ["utf-8", utf8],
  ["hex", { toBytes: fromHex, toText: (bytes) => bytes.toHex() }],
  ["base64", { toBytes: fromBase64, toText: (bytes) => bytes.toBase64() }],
  [
    "base64url",
    { toBytes: fromBase64, toText: (bytes) => bytes.toBase64({ alphabet: "base64url", omitPadding: true }) },
  ],
]);

const native = (encoding) => NATIVE.get(typeof encoding === "string" && encoding ? encoding.toLowerCase() : "utf8");
const isBase64url = (encoding) => typeof encoding === "string" && encoding.toLowerCase() === "base64url";
const toBytes = (value, encoding) => (typeof value === "string" ? native(encoding)?.toBytes(value) : undefined);

Buffer.isEncoding = (encoding) => isBase64url(encoding) || isEncoding(encoding);
Buffer.byteLength = (value, encoding) => toBytes(value, encoding)?.length ?? byteLength(value, encoding);
Buffer.from = (value, encoding, length) => {
  const bytes = toBytes(value, encoding);
  return bytes ? Object.setPrototypeOf(bytes, Buffer.prototype) : from(value, encoding, length);
};
Buffer.prototype.toString = function (encoding, start = 0, end = this.length) {
  const bytes = new Uint8Array(this.buffer, this.byteOffset, this.length).subarray(
    Math.max(start, 0),
    Math.max(end, 0),
  );
  return native(encoding)?.toText(bytes) ?? slowToString.call(this, encoding, start, end);
};
Buffer.prototype.write = function (text, ...rest) {
  const encoding = typeof rest.at(-1) === "string" ? rest.at(-1) : undefined;
  const numbers = encoding === undefined ? rest : rest.slice(0, -1);
  const isInRange = numbers.length <= 2 && numbers.every((n) => Number.isInteger(n) && n >= 0 && n <= this.length);
  if (typeof text === "string" && isInRange && native(encoding) === utf8) {
    const [offset = 0, length = this.length] = numbers;
    const target = new Uint8Array(this.buffer, this.byteOffset + offset, Math.min(length, this.length - offset));
    return encoder.encodeInto(text, target).written;
  }
  return write.call(this, text, ...rest.map((argument) => (isBase64url(argument) ? "base64" : argument)));
};

for (const encoding of ["ascii", "base64", "base64url", "hex", "latin1", "ucs2", "utf8"]) {
  Object.assign(Buffer.prototype, {
    /** @this {any} @param {number} [start] @param {number} [end] */
    [`${encoding}Slice`](start, end) {
      return this.toString(encoding, start, end);
    },
    /** @this {any} @param {string} text */
    [`${encoding}Write`](text, offset = 0, length = this.length - offset) {
      return this.write(text, offset, length, encoding);
    },
  });
}

/** A `Buffer` over the same memory. @param {any} value */
const viewOf = (value) => from(value.buffer ?? value, value.byteOffset, value.byteLength);

// unenv's methods take no plain Uint8Array.
for (const name of ["copy", "equals", "indexOf", "lastIndexOf"]) {
  const method = Buffer.prototype[name];
  Buffer.prototype[name] = function (other, ...rest) {
    if (other?.length === 0 && name.endsWith("Of")) {
      const at = typeof rest[0] === "number" ? rest[0] : name === "indexOf" ? 0 : this.length;
      return at < 0 ? Math.max(this.length + at, 0) : Math.min(at, this.length);
    }
    return method.call(this, other instanceof Uint8Array && !Buffer.isBuffer(other) ? viewOf(other) : other, ...rest);
  };
}
for (const name of ["readBigUInt64BE", "readBigUInt64LE", "writeBigUInt64BE", "writeBigUInt64LE"])
  Buffer.prototype[name.replace("UInt", "Uint")] = Buffer.prototype[name];
Buffer.prototype.toLocaleString = Buffer.prototype.toString;
/** @type {(view: Uint8Array, offset?: number, length?: number) => Uint8Array} */
Buffer.copyBytesFrom = (view, offset = 0, length = view.length) => from(viewOf(view.subarray(offset, offset + length)));

/** @param {BufferSource} bytes */
export function isUtf8(bytes) {
  const view = viewOf(bytes);
  try {
    new TextDecoder("utf-8", { fatal: true }).decode(view);
    return true;
  } catch {
    return false;
  }
}

export const isAscii = (/** @type {BufferSource} */ bytes) => viewOf(bytes).every((byte) => byte < 0x80);

/** @param {Uint8Array} source @param {string} sourceEncoding @param {string} encoding */
export function transcode(source, sourceEncoding, encoding) {
  const end = { ascii: "\x80", latin1: "\u0100", binary: "\u0100" }[encoding];
  const text = viewOf(source).toString(sourceEncoding);
  return Buffer.from(end ? text.replace(/./gsu, (character) => (character < end ? character : "?")) : text, encoding);
}

export const { File } = globalThis;
export const kStringMaxLength = 536_870_888;
original.constants.MAX_STRING_LENGTH = kStringMaxLength;
export default Object.assign(original, { File, isAscii, isUtf8, kStringMaxLength, transcode });

globalThis.Buffer = Buffer;
