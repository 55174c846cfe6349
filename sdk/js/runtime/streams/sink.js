// The state of a writable stream, and its controller.
import { tag } from "../bytes.js";
import { AbortController } from "../events.js";
import { internal, invalidState } from "./arguments.js";
import { LazyPromise, after, deferred, rejected, resolved, run } from "./promises.js";
import { Queue, invalidSize, isValidSize } from "./queue.js";

export const locked = () => invalidState("WritableStream is locked");
export const released = () => invalidState("The writer is not attached to a stream");
const closed = () => invalidState("WritableStream is closed");

/** The internal slots that the standard defines for a stream and its controller. */
export class Sink {
  /** A stream is "erroring" before it is "errored", until the underlying sink has finished its current call. */
  status = "writable";
  error;
  /** Each chunk with its write request. A chunk stays here while it is being written. */
  queue = new Queue();
  /** @type {{ ready: LazyPromise, closed: LazyPromise } | null} The promises of the writer that holds the lock. */
  writer = null;
  /** Whether `start`, `write` or `close` of the underlying sink has not finished. */
  isBusy = true;
  /** @type {PromiseWithResolvers<void> | undefined} */
  closeRequest;
  /** @type {PromiseWithResolvers<void> & { reason: any, wasErroring: boolean } | undefined} */
  abortRequest;
  /** @type {(() => void) | undefined} Tells a pipe that a write has finished. */
  onReady;
  /** @type {import("./source.js").Source | undefined} The readable side, if this is a side of a transform. */
  output;
  highWaterMark;
  size;
  #aborter;

  constructor(onWrite, onClose, onAbort, highWaterMark, size) {
    this.onWrite = onWrite;
    this.onClose = onClose;
    this.onAbort = onAbort;
    this.highWaterMark = highWaterMark;
    this.size = size;
    this.hasBackpressure = highWaterMark <= 0;
  }

  /** Begins to write once `result` has resolved. */
  start(result) {
    const started = () => {
      this.isBusy = false;
      this.#advance();
    };
    after(result, started, (error) => this.#callFailed(error));
    return this;
  }

  get aborter() {
    return (this.#aborter ??= new AbortController());
  }

  get isOpen() {
    return this.status === "writable" && !this.closeRequest;
  }

  get #hasEnded() {
    return this.status === "closed" || this.status === "errored";
  }

  get desiredSize() {
    return this.status === "writable" ? this.highWaterMark - this.queue.total : this.status === "closed" ? 0 : null;
  }

  /** @param {{ resolve(value?: any): void, reject(error: any): void }} request */
  write(writer, chunk, request) {
    const size = this.size ? this.#measure(this.size, chunk) : 1;
    if (writer !== this.writer) return request.reject(released());
    if (!this.isOpen) return request.reject(this.closeRequest || this.status === "closed" ? closed() : this.error);
    if (size !== 1 && !isValidSize(size)) {
      this.queue.push(chunk, 0, request);
      return this.fail(invalidSize());
    }
    this.queue.push(chunk, size, request);
    this.#updateBackpressure();
    this.#advance();
  }

  #measure(sizeOf, chunk) {
    try {
      return +sizeOf(chunk);
    } catch (error) {
      this.fail(error);
      return 1;
    }
  }

  #updateBackpressure() {
    const isFull = this.queue.total >= this.highWaterMark;
    if (isFull === this.hasBackpressure) return;
    this.hasBackpressure = isFull;
    if (isFull) this.writer?.ready.reset();
    else this.writer?.ready.resolve();
  }

  #advance() {
    if (this.isBusy) return;
    if (this.status === "erroring") return this.#finishErroring();
    if (this.queue.first) {
      this.isBusy = true;
      run(this.onWrite, this.queue.first.value, this.#written, this.#writeFailed);
    } else if (this.closeRequest) {
      this.isBusy = true;
      this.size = undefined;
      run(
        this.onClose,
        undefined,
        () => this.#closed(),
        (error) => this.#closeFailed(error),
      );
    }
  }

  #written = () => {
    this.queue.first.request.resolve();
    this.queue.shift();
    this.isBusy = false;
    if (this.isOpen) this.#updateBackpressure();
    this.#advance();
    this.onReady?.();
  };

  #writeFailed = (error) => {
    this.queue.first.request.reject(error);
    this.queue.shift();
    this.#callFailed(error);
  };

  #callFailed(error) {
    this.isBusy = false;
    if (this.status === "writable") this.fail(error);
    else this.#finishErroring();
  }

  close() {
    if (this.#hasEnded || this.closeRequest) return rejected(closed());
    const { promise } = (this.closeRequest = deferred());
    if (this.hasBackpressure && this.status === "writable") this.writer?.ready.resolve();
    this.#advance();
    return promise;
  }

  #closed() {
    this.closeRequest?.resolve();
    this.abortRequest?.resolve();
    this.closeRequest = this.abortRequest = this.error = undefined;
    this.status = "closed";
    this.writer?.closed.resolve();
  }

  #closeFailed(error) {
    this.closeRequest?.reject(error);
    this.abortRequest?.reject(error);
    this.closeRequest = this.abortRequest = undefined;
    this.#callFailed(error);
  }

  abort(reason) {
    if (!this.#hasEnded) this.aborter.abort(reason);
    // A listener of the signal may have ended the stream.
    if (this.#hasEnded) return resolved();
    if (this.abortRequest) return this.abortRequest.promise;
    const { promise } = (this.abortRequest = { ...deferred(), reason, wasErroring: this.status === "erroring" });
    this.fail(reason);
    return promise;
  }

  fail(error) {
    if (this.status !== "writable") return;
    this.status = "erroring";
    this.error = error;
    this.size = undefined;
    this.writer?.ready.reject(error);
    this.#advance();
  }

  #finishErroring() {
    const { error, abortRequest, closeRequest } = this;
    this.status = "errored";
    this.abortRequest = this.closeRequest = undefined;
    for (let entry = this.queue.first; entry; entry = entry.next) entry.request.reject(error);
    this.queue.clear();
    const finish = () => {
      closeRequest?.reject(error);
      this.writer?.closed.reject(error);
    };
    if (!abortRequest || abortRequest.wasErroring) {
      abortRequest?.reject(error);
      return finish();
    }
    run(
      this.onAbort,
      abortRequest.reason,
      () => (abortRequest.resolve(), finish()),
      (failure) => (abortRequest.reject(failure), finish()),
    );
  }

  /** Locks the stream, and returns the writer's promises. */
  lock() {
    if (this.writer) throw locked();
    const writer = (this.writer = { ready: new LazyPromise(), closed: new LazyPromise() });
    if (this.status === "erroring" || this.status === "errored") writer.ready.reject(this.error);
    else if (!this.isOpen || !this.hasBackpressure) writer.ready.resolve();
    if (this.status === "errored") writer.closed.reject(this.error);
    if (this.status === "closed") writer.closed.resolve();
    return writer;
  }

  unlock() {
    const error = released();
    this.writer?.ready.reject(error);
    this.writer?.closed.reject(error);
    this.writer = null;
  }
}

export class WritableStreamDefaultController {
  #sink;

  constructor(sink) {
    this.#sink = internal(sink, Sink);
  }

  get signal() {
    return this.#sink.aborter.signal;
  }

  error(error = undefined) {
    this.#sink.fail(error);
  }
}

tag(WritableStreamDefaultController);
