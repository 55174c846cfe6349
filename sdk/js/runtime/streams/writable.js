// `WritableStream` and its writer.
import { tag } from "../bytes.js";
import { dictionary, highWaterMarkOf, isObject, methodOf, strategyOf } from "./arguments.js";
import { deferred, rejected } from "./promises.js";
import { Sink, WritableStreamDefaultController, locked, released } from "./sink.js";

/** @type {(stream: any) => Sink} Throws if the argument is not a `WritableStream`. */
export let sinkOf;

export class WritableStream {
  #sink;

  static {
    sinkOf = (stream) => {
      if (isObject(stream) && #sink in stream) return stream.#sink;
      throw new TypeError("expected a WritableStream");
    };
  }

  /**
   * @param {any} underlying An underlying sink, or from within the runtime a `Sink`.
   * @param {any} strategy
   */
  constructor(underlying = undefined, strategy = undefined) {
    if (underlying instanceof Sink) {
      this.#sink = underlying;
      return;
    }
    if (underlying === null) throw new TypeError("the sink must be an object");
    const limits = strategyOf(strategy);
    const object = dictionary(underlying, "the sink");
    const [abort, close, start, write] = ["abort", "close", "start", "write"].map((name) => methodOf(object, name));
    if (object.type !== undefined) throw new RangeError("a WritableStream cannot have a type");
    const onWrite = write && ((chunk) => write(chunk, controller));
    this.#sink = new Sink(onWrite, close && (() => close()), abort, highWaterMarkOf(limits, 1), limits.size);
    const controller = new WritableStreamDefaultController(this.#sink);
    this.#sink.start(start?.(controller));
  }

  get locked() {
    return this.#sink.writer !== null;
  }

  abort(reason = undefined) {
    return this.#sink.writer ? rejected(locked()) : this.#sink.abort(reason);
  }

  close() {
    return this.#sink.writer ? rejected(locked()) : this.#sink.close();
  }

  getWriter() {
    return new WritableStreamDefaultWriter(this);
  }
}

export class WritableStreamDefaultWriter {
  /** @type {Sink | null} */
  #sink;
  #promises;

  constructor(stream) {
    this.#sink = sinkOf(stream);
    this.#promises = this.#sink.lock();
  }

  get closed() {
    return this.#promises.closed.promise;
  }

  get desiredSize() {
    if (!this.#sink) throw released();
    return this.#sink.desiredSize;
  }

  get ready() {
    return this.#promises.ready.promise;
  }

  abort(reason = undefined) {
    return this.#sink?.abort(reason) ?? rejected(released());
  }

  close() {
    return this.#sink?.close() ?? rejected(released());
  }

  releaseLock() {
    this.#sink?.unlock();
    this.#sink = null;
  }

  write(chunk = undefined) {
    if (!this.#sink) return rejected(released());
    const request = deferred();
    this.#sink.write(this.#promises, chunk, request);
    return request.promise;
  }
}

tag(WritableStream, WritableStreamDefaultWriter);
