// `ReadableStream` and its readers.
import { tag } from "../bytes.js";
import { byteCount, dictionary, highWaterMarkOf, isObject, methodOf, strategyOf } from "./arguments.js";
import { ByteSource, ReadableByteStreamController, checkView } from "./byte-source.js";
import { StreamIterator, sourceFrom } from "./iteration.js";
import { pipe, pipeOptions } from "./pipe.js";
import { attempt, deferred, ignore, rejected, upon } from "./promises.js";
import { locked as sinkLocked } from "./sink.js";
import { ReadableStreamDefaultController, Source, locked, released } from "./source.js";
import { tee } from "./tee.js";
import { sinkOf } from "./writable.js";

/** @type {(stream: any) => Source} Throws if the argument is not a `ReadableStream`. */
export let stateOf;

/**
 * @param {Source} source
 * @param {import("./sink.js").Sink} sink
 * @param {ReturnType<typeof pipeOptions>} options
 * @param {Source} [output] The stream that yields what is written to `sink`.
 */
function pipeUnlocked(source, sink, options, output = sink.output) {
  if (source.reader) throw locked();
  if (sink.writer) throw sinkLocked();
  if (output) output.isFromClient ||= source.isFromClient;
  return pipe(source, sink, options);
}

export class ReadableStream {
  #source;

  static {
    stateOf = (stream) => {
      if (isObject(stream) && #source in stream) return stream.#source;
      throw new TypeError("expected a ReadableStream");
    };
  }

  /**
   * @param {any} underlying An underlying source, or from within the runtime a `Source`.
   * @param {any} strategy
   */
  constructor(underlying = undefined, strategy = undefined) {
    if (underlying instanceof Source) {
      this.#source = underlying;
      return;
    }
    if (underlying === null) throw new TypeError("the source must be an object");
    const limits = strategyOf(strategy);
    const object = dictionary(underlying, "the source");
    const { autoAllocateChunkSize: chunkSize } = object;
    const [cancel, pull, start] = ["cancel", "pull", "start"].map((name) => methodOf(object, name));
    const { type } = object;
    if (type === undefined) {
      this.#source = new Source(pull, cancel, highWaterMarkOf(limits, 1), limits.size);
      this.#source.controller = new ReadableStreamDefaultController(this.#source);
    } else {
      if (`${type}` !== "bytes") throw new TypeError('the type of a ReadableStream must be "bytes" or undefined');
      if (limits.size) throw new RangeError("the strategy of a byte stream cannot have a size function");
      const source = (this.#source = new ByteSource(pull, cancel, highWaterMarkOf(limits, 0)));
      if (chunkSize !== undefined && !(source.autoAllocate = byteCount(chunkSize, "autoAllocateChunkSize")))
        throw new TypeError("autoAllocateChunkSize must be positive");
      source.controller = new ReadableByteStreamController(source);
    }
    this.#source.start(start?.(this.#source.controller));
  }

  static from(iterable) {
    return new ReadableStream(sourceFrom(iterable));
  }

  get locked() {
    return this.#source.reader !== null;
  }

  cancel(reason = undefined) {
    return this.#source.reader ? rejected(locked()) : this.#source.cancel(reason);
  }

  /** @returns {any} */
  getReader(options = undefined) {
    const { mode } = dictionary(options, "the options");
    if (mode === undefined) return new ReadableStreamDefaultReader(this);
    if (`${mode}` !== "byob") throw new TypeError('the mode of a reader must be "byob" or undefined');
    return new ReadableStreamBYOBReader(this);
  }

  pipeThrough(transform, options = undefined) {
    const source = this.#source;
    const { readable } = transform;
    const output = stateOf(readable);
    upon(pipeUnlocked(source, sinkOf(transform.writable), pipeOptions(options), output), undefined, ignore);
    return readable;
  }

  pipeTo(destination, options = undefined) {
    return attempt(() => pipeUnlocked(this.#source, sinkOf(destination), pipeOptions(options)));
  }

  tee() {
    return tee(this.#source).map((branch) => new ReadableStream(branch));
  }

  values(options = undefined) {
    return new StreamIterator(this.#source, dictionary(options, "the options").preventCancel);
  }
}

Object.defineProperty(ReadableStream.prototype, Symbol.asyncIterator, {
  value: ReadableStream.prototype.values,
  writable: true,
  configurable: true,
});

/** A read request that settles a promise. */
class Read {
  constructor() {
    this.result = deferred();
  }

  chunk(value) {
    this.result.resolve({ value, done: false });
  }

  close(value) {
    this.result.resolve({ value, done: true });
  }

  error(error) {
    this.result.reject(error);
  }
}

export class ReadableStreamDefaultReader {
  /** @type {Source | null} */
  #source;
  #closed;

  constructor(stream) {
    this.#source = stateOf(stream);
    this.#closed = this.#source.lock();
    this.#source.onReader?.(this, stream);
  }

  get closed() {
    return this.#closed.promise;
  }

  cancel(reason = undefined) {
    return this.#source?.cancel(reason) ?? rejected(released());
  }

  read() {
    if (!this.#source) return rejected(released());
    const read = new Read();
    this.#source.read(read);
    return read.result.promise;
  }

  releaseLock() {
    this.#source?.unlock();
    this.#source = null;
  }
}

export class ReadableStreamBYOBReader {
  /** @type {ByteSource | null} */
  #source;
  #closed;

  constructor(stream) {
    const source = stateOf(stream);
    if (!(source instanceof ByteSource)) throw new TypeError("only a byte stream can have a BYOB reader");
    this.#source = source;
    this.#closed = source.lock(true);
    source.onReader?.(this, stream);
  }

  get closed() {
    return this.#closed.promise;
  }

  cancel(reason = undefined) {
    return this.#source?.cancel(reason) ?? rejected(released());
  }

  read(view, options = undefined) {
    return attempt(() => {
      checkView(view);
      const { min = 1 } = dictionary(options, "the options");
      const count = byteCount(min, "min");
      if (count === 0) throw new TypeError("min must be positive");
      if (count > (view.length ?? view.byteLength)) throw new RangeError("min is greater than the view's length");
      if (!this.#source) throw released();
      const read = new Read();
      this.#source.readInto(view, count, read);
      return read.result.promise;
    });
  }

  releaseLock() {
    this.#source?.unlock();
    this.#source = null;
  }
}

/** A byte stream with one chunk. The stream takes over the bytes. */
export function streamOf(bytes) {
  const source = new ByteSource(undefined, undefined, 0);
  if (bytes.length > 0) source.queue.push(bytes, bytes.length);
  source.close();
  return new ReadableStream(source);
}

/** Records the length of a stream, for `Content-Length`. @param {ReadableStream} stream @param {number} [length] */
export function sized(stream, length) {
  stateOf(stream).length = length;
  return stream;
}

tag(ReadableStream, ReadableStreamDefaultReader, ReadableStreamBYOBReader);
