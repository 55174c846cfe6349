// The state of a readable stream, and its default controller.
import { tag } from "../bytes.js";
import { internal, invalidState } from "./arguments.js";
import { LazyPromise, after, attempt, ignore, rejected, resolved, run, upon } from "./promises.js";
import { Queue, invalidSize, isValidSize } from "./queue.js";

/** @typedef {{ chunk(value: any): void, close(value?: any): void, error(error: any): void }} ReadRequest */

export const locked = () => invalidState("ReadableStream is locked");
export const released = () => invalidState("The reader is not attached to a stream");

/** The internal slots of a stream and its controller. Pipes, tees and bodies use them without a reader object. */
export class Source {
  /** @type {((reader: object, stream: object) => void) | undefined} Called when a script takes a reader. */
  onReader;
  status = "readable";
  error;
  queue = new Queue();
  /** @type {ReadRequest[]} */
  reads = [];
  /** @type {LazyPromise | null} The `closed` promise of the reader that holds the lock. */
  reader = null;
  /** Whether the pending reads bring their own buffers. */
  isByob = false;
  isDisturbed = false;
  /** @type {number | undefined} The total number of bytes, if it is known in advance. */
  length;
  /** @type {boolean | undefined} Whether its chunks come from a request body that is still arriving. */
  isFromClient;
  /** False once the stream has ended, or will after its queued chunks. */
  isOpen = true;
  isStarted = false;
  isPulling = false;
  pullsAgain = false;
  /** @type {any} The argument of `onPull`. */
  controller;
  onPull;
  onCancel;
  highWaterMark;
  size;

  constructor(onPull, onCancel, highWaterMark = 1, size) {
    this.onPull = onPull;
    this.onCancel = onCancel;
    this.highWaterMark = highWaterMark;
    this.size = size;
  }

  /** Begins to pull once `result` has resolved. */
  start(result) {
    const started = () => {
      this.isStarted = true;
      this.pull();
    };
    after(result, started, this.#failed);
    return this;
  }

  #failed = (error) => this.fail(error);
  #pulled = () => {
    this.isPulling = false;
    if (!this.pullsAgain) return;
    this.pullsAgain = false;
    this.pull();
  };

  get desiredSize() {
    return this.status === "readable" ? this.highWaterMark - this.queue.total : this.status === "closed" ? 0 : null;
  }

  get wantsChunks() {
    return this.isOpen && this.isStarted && (this.reads.length > 0 || this.highWaterMark > this.queue.total);
  }

  pull() {
    if (!this.onPull || !this.wantsChunks) return;
    if (this.isPulling) {
      this.pullsAgain = true;
    } else {
      this.isPulling = true;
      run(this.onPull, this.controller, this.#pulled, this.#failed);
    }
  }

  checkOpen() {
    if (!this.isOpen) throw invalidState("Controller is already closed");
  }

  enqueue(chunk) {
    if (!this.isOpen) return;
    if (this.reads.length > 0) {
      this.reads.shift()?.chunk(chunk);
    } else {
      const { size } = this;
      this.queue.push(chunk, size ? this.#measure(size, chunk) : 1);
    }
    this.pull();
  }

  #measure(sizeOf, chunk) {
    try {
      const size = +sizeOf(chunk);
      if (!isValidSize(size)) throw invalidSize();
      return size;
    } catch (error) {
      this.fail(error);
      throw error;
    }
  }

  /** Closes the stream after its queued chunks. */
  close() {
    if (!this.isOpen) return;
    this.isOpen = false;
    if (!this.queue.first) this.finish();
  }

  finish() {
    this.#end("closed");
    this.reader?.resolve();
    if (!this.isByob) for (const read of this.reads.splice(0)) read.close();
  }

  fail(error) {
    if (this.status !== "readable") return;
    this.discard();
    this.#end("errored");
    this.error = error;
    this.reader?.reject(error);
    for (const read of this.reads.splice(0)) read.error(error);
  }

  #end(status) {
    this.status = status;
    this.isOpen = false;
    this.onPull = this.onCancel = this.size = undefined;
  }

  discard() {
    this.queue.clear();
  }

  cancel(reason) {
    this.isDisturbed = true;
    if (this.status === "closed") return resolved();
    if (this.status === "errored") return rejected(this.error);
    const { onCancel } = this;
    this.finish();
    for (const read of this.reads.splice(0)) read.close();
    this.discard();
    return upon(attempt(onCancel, reason), ignore);
  }

  /** @param {ReadRequest} request */
  read(request) {
    this.isDisturbed = true;
    if (this.status === "closed") request.close();
    else if (this.status === "errored") request.error(this.error);
    else if (this.queue.first) request.chunk(this.take());
    else this.wait(request);
  }

  take() {
    const chunk = this.queue.shift();
    this.drained();
    return chunk;
  }

  drained() {
    if (this.isOpen) this.pull();
    else if (!this.queue.first) this.finish();
  }

  wait(request) {
    this.reads.push(request);
    this.pull();
  }

  /** Locks the stream, and returns the reader's `closed` promise. */
  lock(isByob = false) {
    if (this.reader) throw locked();
    const closed = (this.reader = new LazyPromise());
    this.isByob = isByob;
    if (this.status === "closed") closed.resolve();
    if (this.status === "errored") closed.reject(this.error);
    return closed;
  }

  unlock() {
    const error = released();
    this.reader?.reject(error);
    this.reader = null;
    this.isByob = false;
    for (const read of this.reads.splice(0)) read.error(error);
  }
}

export class ReadableStreamDefaultController {
  #source;

  constructor(source) {
    this.#source = internal(source, Source);
  }

  get desiredSize() {
    return this.#source.desiredSize;
  }

  close() {
    this.#source.checkOpen();
    this.#source.close();
  }

  enqueue(chunk = undefined) {
    this.#source.checkOpen();
    this.#source.enqueue(chunk);
  }

  error(error = undefined) {
    this.#source.fail(error);
  }
}

tag(ReadableStreamDefaultController);
