// Sends a body to the input of an operation, with backpressure: for `fetch` and file storage.
import { checkChunk, checkUnread } from "./body.js";
import { concat } from "./bytes.js";
import { ByteSource } from "./streams/byte-source.js";
import { deferred, ignore, upon } from "./streams/promises.js";
import { ReadableStream, stateOf, streamOf } from "./streams/readable.js";

export class Upload {
  #source;
  /** @type {Uint8Array[]} The chunks that `buffer` has read, and that have not been sent. */
  #buffered = [];
  /** @type {number | undefined} The total number of bytes, if it is known in advance. */
  length;
  /** Whether `sendTo` has written all of it. */
  hasEnded = false;

  /** Locks a stream. Bytes are not copied. @param {Uint8Array | ReadableStream} content */
  constructor(content) {
    const source = stateOf(content instanceof ReadableStream ? checkUnread(content) : streamOf(content));
    const isComplete = source instanceof ByteSource && !source.isOpen;
    const length = isComplete ? source.queue.total : source.length;
    // The length of a fetched body is whatever its server has declared.
    if (Number.isSafeInteger(length)) this.length = length;
    source.lock();
    this.#source = source;
  }

  /** Whether the rest of the body has yet to come from this invocation's client. */
  get waitsForClient() {
    return this.#source.isOpen && this.#source.isFromClient;
  }

  /** @returns {Promise<Uint8Array | undefined>} */
  async #read() {
    const { promise, resolve, reject } = deferred();
    this.#source.read({ chunk: (value) => resolve({ value }), close: () => resolve(undefined), error: reject });
    const result = await promise;
    return result && checkChunk(result.value);
  }

  /**
   * Returns the whole body, or undefined if it is larger than `maxBytes` or turns out to wait for the client. `sendTo`
   * then starts from the beginning.
   * @param {number} maxBytes
   */
  async buffer(maxBytes) {
    if ((this.length ?? 0) > maxBytes) return;
    for (let size = 0; size <= maxBytes && !this.waitsForClient; ) {
      const chunk = await this.#read();
      if (!chunk) return concat(this.#buffered.splice(0));
      this.#buffered.push(chunk);
      size += chunk.length;
    }
  }

  /**
   * Writes the body, until it ends or the operation takes no more. If the stream fails, this rejects and leaves the
   * input incomplete.
   * @param {import("./operations.js").Operation} operation
   */
  async sendTo(operation) {
    this.#buffered.reverse();
    for (let chunk; (chunk = this.#buffered.pop() ?? (await this.#read())); ) {
      if (!(await operation.write(chunk))) return this.cancel();
    }
    this.hasEnded = true;
    operation.endInput();
  }

  /**
   * Cancels the rest of the stream. Cancel the operation first, or `sendTo` would take this for the end of the body.
   * @param {unknown} [reason]
   */
  cancel(reason = new TypeError("the destination has stopped reading the body")) {
    this.#buffered = [];
    upon(this.#source.cancel(reason), undefined, ignore);
  }
}
