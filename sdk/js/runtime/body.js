// The base class of `Request` and `Response`: a body that can be read once.
import { Blob, contentOf, withContent } from "./blob.js";
import { bytesOf, concat, decode, encode, isBinary, tag } from "./bytes.js";
import { FormData, readForm, writeForm } from "./form-data.js";
import { URLSearchParams } from "./search-params.js";
import { deferred, later } from "./streams/promises.js";
import { ReadableStream, stateOf, streamOf } from "./streams/readable.js";
import { tee } from "./streams/tee.js";

export const PLAIN_TEXT = "text/plain;charset=UTF-8";
/** A longer array is rejected without asking the host for memory, which would hide that a body was too large. */
const ALLOCATION_MAX_BYTES = 2 ** 31 - 2 ** 20;

/** Returns a body's content (null, a string, bytes or a stream) and its content type, if it has one. */
export function extract(body) {
  if (body === undefined || body === null) return [null];
  if (typeof body === "object") {
    if (isBinary(body)) return [bytesOf(body).slice()];
    if (body instanceof Blob) return [contentOf(body).slice(), body.type];
    if (body instanceof FormData) return writeForm(body);
    if (body instanceof URLSearchParams) return [`${body}`, "application/x-www-form-urlencoded;charset=UTF-8"];
    if (body instanceof ReadableStream) return [checkUnread(body)];
  }
  return [`${body}`, PLAIN_TEXT];
}

/** Whether the content is a stream. This is much faster than `instanceof`, and most bodies are not streams. */
export const isStream = (content) => content?.locked !== undefined;
const unusable = () => new TypeError("Body is unusable: Body has already been read");
export const asBytes = (content) => (typeof content === "string" ? encode(content) : content);

/** Returns the stream, or throws if it cannot be a body. @param {ReadableStream} stream */
export function checkUnread(stream) {
  if (stream.locked || stateOf(stream).isDisturbed) throw unusable();
  return stream;
}

/** Returns a chunk of a body's stream, or throws if it is not bytes. @param {unknown} value */
export function checkChunk(value) {
  if (!(value instanceof Uint8Array)) throw new TypeError("Received non-Uint8Array chunk");
  return value;
}

function asText(content) {
  const text = typeof content === "string" ? content.toWellFormed() : decode(content);
  return text[0] === "\ufeff" ? text.slice(1) : text;
}

const asJson = (content) => JSON.parse(asText(content));

/** Calls a function with each chunk of a body's stream. */
function eachChunk(stream, onChunk) {
  const source = stateOf(stream);
  const { promise, resolve, reject } = deferred();
  // It must not refer to itself: a cycle would keep the buffer of `onChunk` until the next garbage collection.
  const request = {
    chunk(value) {
      try {
        onChunk(checkChunk(value));
        later(() => source.read(this));
      } catch (error) {
        reject(error);
      }
    },
    close: resolve,
    error: reject,
  };
  source.lock();
  source.read(request);
  return promise;
}

/**
 * Reads a whole stream. If its length is known, that needs memory for one copy of it, and otherwise for two.
 * @param {ReadableStream} stream
 */
export async function collect(stream) {
  const { length = 0 } = stateOf(stream);
  const expected = new Uint8Array(length > 0 ? Math.min(length, ALLOCATION_MAX_BYTES) : 0);
  let filled = 0;
  /** @type {Uint8Array[]} */
  const excess = [];
  await eachChunk(stream, (chunk) => {
    if (excess.length > 0 || filled + chunk.length > expected.length) return excess.push(chunk);
    expected.set(chunk, filled);
    filled += chunk.length;
  });
  if (excess.length === 0 && filled === expected.length) return expected;
  return concat([expected.subarray(0, filled), ...excess]);
}

export let setContent, hasContent;
/** Returns the content and marks the body as used. */
export let takeContent;
/** Returns a copy of the content, for `clone()`. */
export let copyContent;
/** Reads the body. Returns a string or bytes, or a promise of bytes if the body is a stream. */
export let consume;
/** Like `consume` for an unread string. Returns undefined for any other body. */
export let takeText;
/** Whether the body is a stream that is still open. */
export let isUnfinished;

async function read(body, convert) {
  const content = consume(body);
  return convert(content.then ? await content : content);
}

// The private methods of this class and its subclasses are static. Others cost each instance a hidden property.
export class Body {
  /** @type {any} Null, a string or bytes. Converted to a stream only when `body` is read. */
  #content;
  #isUsed = false;

  static {
    setContent = (body, content) => (body.#content = content);
    hasContent = (body) => body.#content !== null;
    takeContent = (body) => {
      Body.#checkUsable(body);
      body.#isUsed = body.#content !== null;
      return body.#content;
    };
    copyContent = (body) => {
      Body.#checkUsable(body);
      if (!isStream(body.#content)) return body.#content?.slice() ?? null;
      const [original, copy] = tee(stateOf(body.#content), true);
      body.#content = new ReadableStream(original);
      return new ReadableStream(copy);
    };
    takeText = (body) => {
      if (typeof body.#content !== "string" || body.#isUsed) return;
      body.#isUsed = true;
      return body.#content;
    };
    isUnfinished = (body) => isStream(body.#content) && stateOf(body.#content).isOpen;
    consume = (body) => {
      const content = takeContent(body) ?? "";
      return isStream(content) ? collect(content) : content;
    };
  }

  /** @param {string | Uint8Array | null} content */
  constructor(content) {
    this.#content = content;
  }

  /** @param {Body} body */
  static #checkUsable(body) {
    const content = body.#content;
    if (body.#isUsed || (isStream(content) && (content.locked || stateOf(content).isDisturbed))) throw unusable();
  }

  get body() {
    if (this.#content !== null && !isStream(this.#content)) {
      // Consumed bytes are owned by their reader, so the stream is empty.
      this.#content = streamOf(this.#isUsed ? new Uint8Array() : asBytes(this.#content));
      if (this.#isUsed) stateOf(this.#content).lock();
    }
    return this.#content;
  }

  get bodyUsed() {
    return this.#isUsed || (isStream(this.#content) && stateOf(this.#content).isDisturbed);
  }

  text() {
    return read(this, asText);
  }

  json() {
    return read(this, asJson);
  }

  bytes() {
    return read(this, asBytes);
  }

  arrayBuffer() {
    return read(this, (content) => {
      const bytes = asBytes(content);
      return (bytes.length === bytes.buffer.byteLength ? bytes : bytes.slice()).buffer;
    });
  }

  /** @this {Body & Pick<Response, "headers">} */
  blob() {
    return read(this, (content) => {
      const type = this.headers.get("content-type")?.replaceAll("; ", ";") ?? "";
      return withContent(new Blob([], { type }), asBytes(content));
    });
  }

  /** @this {Body & Pick<Response, "headers">} */
  formData() {
    return read(this, (content) => readForm(asBytes(content), this.headers.get("content-type") ?? ""));
  }
}

tag(Body);
