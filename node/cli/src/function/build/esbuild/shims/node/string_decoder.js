// `node:string_decoder`. It is no class, because iconv-lite inherits from it with `call`.
import { coded } from "errors:";

const ALIASES = { "utf-8": "utf8", "ucs-2": "utf16le", ucs2: "utf16le", "utf-16le": "utf16le", binary: "latin1" };

/** How many bytes at the end belong to a character that continues. @param {Buffer} bytes @param {string} encoding */
function incomplete(bytes, encoding) {
  const { length } = bytes;
  if (encoding.startsWith("base64")) return length % 3;
  if (encoding === "utf16le") return (length % 2) + ((bytes[length - (length % 2) - 1] & 0xfc) === 0xd8 ? 2 : 0);
  for (let count = 1; encoding === "utf8" && count <= Math.min(3, length); count++) {
    const leadingOnes = Math.clz32(~bytes[length - count] << 24);
    if (leadingOnes !== 1) return leadingOnes > count && leadingOnes <= 4 ? count : 0;
  }
  return 0;
}

/** @this {any} @param {string} [encoding] */
export function StringDecoder(encoding) {
  const name = `${encoding || "utf8"}`.toLowerCase();
  if (!Buffer.isEncoding(name)) throw coded(TypeError, "ERR_UNKNOWN_ENCODING", `Unknown encoding: ${encoding}`);
  this.encoding = ALIASES[name] ?? name;
  this.lastChar = Buffer.alloc(0);
}

/** @param {string | ArrayBufferView} chunk */
StringDecoder.prototype.write = function (chunk) {
  if (typeof chunk === "string") return chunk;
  const bytes = Buffer.concat([this.lastChar, new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength)]);
  const end = bytes.length - incomplete(bytes, this.encoding);
  this.lastChar = Buffer.from(bytes.subarray(end));
  return bytes.toString(this.encoding, 0, end);
};

/** @param {string | ArrayBufferView} [chunk] */
StringDecoder.prototype.end = function (chunk) {
  const text = this.write(chunk ?? "") + this.lastChar.toString(this.encoding);
  this.lastChar = Buffer.alloc(0);
  return text;
};

export default { StringDecoder };
