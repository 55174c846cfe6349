// Text encoders and decoders. The engine handles UTF-8, and the node the other encodings of the Encoding Standard.
import { bytesOf, concat, decode, encode, tag } from "./bytes.js";
import { TransformStream } from "./streams/transform.js";
import { webCall, webText } from "./web-call.js";

const NONE = new Uint8Array();
/** How many bytes the node decodes in one call. */
const SLICE = 256 * 1024;

export class TextEncoder {
  get encoding() {
    return "utf-8";
  }

  encode(text = "") {
    return encode(`${text}`);
  }

  encodeInto(text, destination) {
    if (!(destination instanceof Uint8Array)) throw new TypeError("the destination must be a Uint8Array");
    // Each code unit takes at least one byte. One more keeps the last surrogate pair intact.
    const source = `${text}`.slice(0, destination.length + 1);
    const bytes = encode(source);
    let written = Math.min(bytes.length, destination.length);
    while (bytes[written] >> 6 === 2) written--;
    const fitting = written < bytes.length ? bytes.subarray(0, written) : bytes;
    if (written > 0) destination.set(fitting);
    return { read: fitting === bytes ? source.length : decode(fitting).length, written };
  }
}

/** Returns the length of the incomplete UTF-8 character at the end, or 0 if no further byte can make it valid. */
function unfinished(bytes) {
  for (let back = 1; back <= 3; back++) {
    const lead = bytes[bytes.length - back];
    if (lead >> 6 === 2) continue;
    const isShort = lead >= 0xc2 && lead <= 0xf4 && back < (lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4);
    // A valid prefix decodes to a single U+FFFD.
    return isShort && decode(bytes.subarray(-back)).length === 1 ? back : 0;
  }
  return 0;
}

export class TextDecoder {
  #encoding;
  #fatal;
  #ignoreBOM;
  /** The bytes that carry the state of a stream into the next call. */
  #carry = NONE;
  #hasBegun = false;

  constructor(label = "utf-8", options = {}) {
    const isUtf8 = label === "utf-8" || /^utf-?8$/i.test(label);
    this.#encoding = isUtf8 ? "utf-8" : webText("encoding.name", undefined, `${label}`);
    this.#fatal = !!options?.fatal;
    this.#ignoreBOM = !!options?.ignoreBOM;
  }

  get encoding() {
    return this.#encoding;
  }

  get fatal() {
    return this.#fatal;
  }

  get ignoreBOM() {
    return this.#ignoreBOM;
  }

  decode(input = NONE, options = {}) {
    const stream = !!options?.stream;
    const bytes = bytesOf(input);
    const [carry, hadBegun] = [this.#carry, this.#hasBegun];
    this.#carry = NONE;
    this.#hasBegun = false;
    const text = this.#encoding === "utf-8" ? this.#utf8(carry, bytes, stream) : this.#legacy(carry, bytes, stream);
    this.#hasBegun = stream && (hadBegun || text !== "");
    const hasBom = text[0] === "\ufeff" && !hadBegun && !this.#ignoreBOM && this.#encoding.startsWith("utf-");
    return hasBom ? text.slice(1) : text;
  }

  #utf8(carry, chunk, stream) {
    const bytes = carry.length > 0 ? concat([carry, chunk]) : chunk;
    const carryLength = stream ? unfinished(bytes) : 0;
    const text = decode(carryLength > 0 ? bytes.subarray(0, -carryLength) : bytes, this.#fatal);
    if (text === undefined) throw new TypeError("The encoded data was not valid for encoding utf-8");
    if (carryLength > 0) this.#carry = bytes.slice(-carryLength);
    return text;
  }

  #legacy(carry, bytes, stream) {
    let text = "";
    for (let at = 0; at === 0 || at < bytes.length; at += SLICE) {
      const options = { encoding: this.#encoding, fatal: this.#fatal, stream: stream || at + SLICE < bytes.length };
      const result = webCall("encoding.decode", options, bytes.subarray(at, at + SLICE), carry);
      carry = result.slice(1, 1 + result[0]);
      text += decode(result.subarray(1 + result[0]));
    }
    this.#carry = carry;
    return text;
  }
}

/** An object with the two sides of a transformation, which `pipeThrough` accepts. */
export class StreamPair {
  #sides;

  constructor(sides) {
    this.#sides = sides;
  }

  get readable() {
    return this.#sides.readable;
  }

  get writable() {
    return this.#sides.writable;
  }
}

export class TextEncoderStream extends StreamPair {
  constructor() {
    // The first half of a surrogate pair waits for the next chunk.
    let highSurrogate = "";
    const transform = (chunk, controller) => {
      const text = `${highSurrogate}${chunk}`;
      highSurrogate = text.charCodeAt(text.length - 1) >> 10 === 0x36 ? text.slice(-1) : "";
      if (text.length > highSurrogate.length)
        controller.enqueue(encode(text.slice(0, text.length - highSurrogate.length)));
    };
    const flush = (controller) => highSurrogate && controller.enqueue(encode(highSurrogate));
    super(new TransformStream({ transform, flush }));
  }

  get encoding() {
    return "utf-8";
  }
}

export class TextDecoderStream extends StreamPair {
  #decoder;

  constructor(label, options) {
    const decoder = new TextDecoder(label, options);
    const pass = (text, controller) => text && controller.enqueue(text);
    const transform = (chunk, controller) => pass(decoder.decode(chunk ?? null, { stream: true }), controller);
    super(new TransformStream({ transform, flush: (controller) => pass(decoder.decode(), controller) }));
    this.#decoder = decoder;
  }

  get encoding() {
    return this.#decoder.encoding;
  }

  get fatal() {
    return this.#decoder.fatal;
  }

  get ignoreBOM() {
    return this.#decoder.ignoreBOM;
  }
}

tag(TextEncoder, TextDecoder, TextEncoderStream, TextDecoderStream);
