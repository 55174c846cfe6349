// `Blob` and `File`.
import { bytesOf, concat, decode, encode, isBinary, tag } from "./bytes.js";
import { dictionary, isObject } from "./streams/arguments.js";
import { ReadableStream, streamOf } from "./streams/readable.js";

/** Returns a blob's bytes without copying them. Callers must not modify them. */
export let contentOf;
/**
 * Gives a new blob its bytes without copying them. Callers must not modify them afterwards.
 * @type {<T extends Blob>(blob: T, bytes: Uint8Array) => T}
 */
export let withContent;

const mediaType = (type) => (/^[ -~]*$/.test((type = `${type}`)) ? type.toLowerCase() : "");
const textOf = (bytes) => decode(bytes).replace(/^\ufeff/, "");

/** Web IDL rounds the offsets of `slice` to the nearest integer, and a half to the even one. */
function offset(value) {
  if (value === undefined) return;
  const rounded = Math.round((value = +value));
  return rounded - value === 0.5 && rounded % 2 !== 0 ? rounded - 1 : rounded;
}

export class Blob {
  #bytes;
  #type;

  static {
    contentOf = (blob) => blob.#bytes;
    withContent = (blob, bytes) => {
      blob.#bytes = bytes;
      return blob;
    };
  }

  /** @param {any} parts @param {any} options */
  constructor(parts = [], options = undefined) {
    if (!isObject(parts)) throw new TypeError("the parts of a Blob must be a list");
    const list = [];
    for (const part of parts) list.push(isBinary(part) || part instanceof Blob ? part : `${part}`);
    const { endings: rawEndings = "transparent", type = "" } = dictionary(options, "the options");
    const endings = `${rawEndings}`;
    if (endings !== "transparent" && endings !== "native")
      throw new TypeError('endings must be "transparent" or "native"');
    const bytes = (part) => {
      if (typeof part === "string") return encode(endings === "native" ? part.replace(/\r\n?/g, "\n") : part);
      return part instanceof Blob ? part.#bytes : bytesOf(part);
    };
    this.#type = mediaType(type);
    // Blobs are immutable, so a `File` that only names one shares its bytes.
    this.#bytes = list.length === 1 && list[0] instanceof Blob ? list[0].#bytes : concat(list.map(bytes));
  }

  get size() {
    return this.#bytes.length;
  }

  get type() {
    return this.#type;
  }

  slice(start = undefined, end = undefined, type = "") {
    const blob = new Blob();
    blob.#bytes = this.#bytes.subarray(offset(start), offset(end));
    blob.#type = mediaType(type);
    return blob;
  }

  async text() {
    return textOf(this.#bytes);
  }

  async bytes() {
    return this.#bytes.slice();
  }

  async arrayBuffer() {
    return this.#bytes.slice().buffer;
  }

  stream() {
    return streamOf(this.#bytes.slice());
  }

  textStream() {
    return ReadableStream.from([textOf(this.#bytes)].filter(Boolean));
  }
}

export class File extends Blob {
  #name;
  #lastModified;

  /** @param {any} options */
  constructor(parts, name, options = undefined) {
    // biome-ignore lint/complexity/noArguments: an undefined name is allowed, but a missing one is not.
    if (arguments.length < 2) throw new TypeError("a File needs its parts and a name");
    super(parts, options);
    this.#name = `${name}`.toWellFormed();
    this.#lastModified = Math.trunc(+(options?.lastModified ?? Date.now())) || 0;
  }

  get name() {
    return this.#name;
  }

  get lastModified() {
    return this.#lastModified;
  }
}

tag(Blob, File);
