// unenv's `Buffer`, with base64url, and with the engine's conversions in place of loops in JavaScript.
import original, { Buffer } from "unenv/node/buffer";

export * from "unenv/node/buffer";
export default original;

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

globalThis.Buffer = Buffer;
