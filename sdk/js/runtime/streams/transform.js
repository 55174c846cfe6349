// `TransformStream`, and the two subclasses that Cloudflare Workers have.
import { bytesOf, encode, tag } from "../bytes.js";
import { byteCount, dictionary, highWaterMarkOf, internal, invalidState, methodOf, strategyOf } from "./arguments.js";
import { after, attempt, deferred, rejected, resolved, upon } from "./promises.js";
import { ReadableStream, sized } from "./readable.js";
import { Sink } from "./sink.js";
import { Source } from "./source.js";
import { WritableStream } from "./writable.js";

/** The readable side. Instead of pulling, it lets the writable side transform the next chunk. */
class Output extends Source {
  isFull = true;
  /** @type {PromiseWithResolvers<void> | undefined} What a write waits for while the output is full. */
  room;

  pull() {
    if (this.isFull && this.wantsChunks) this.unblock();
  }

  unblock() {
    this.isFull = false;
    this.room?.resolve();
    this.room = undefined;
  }
}

/** Connects the two sides. */
class Transformer {
  /** @type {Promise<void> | undefined} The outcome of `flush` or `cancel`. Only one of them is called. */
  #ending;
  controller = new TransformStreamDefaultController(this);

  constructor({ transform, flush, cancel }, writable, readable) {
    this.transform = transform;
    this.cancel = cancel;
    const readableMark = highWaterMarkOf(readable, 0);
    this.sink = new Sink(
      (chunk) => this.#write(chunk),
      () => this.#endOutput(flush, this.controller, () => this.output.close()),
      (reason) => this.#endOutput(this.cancel, reason, () => this.output.fail(reason)),
      highWaterMarkOf(writable, 1),
      writable.size,
    );
    this.output = new Output(undefined, (reason) => this.#cancelled(reason), readableMark, readable.size);
    this.sink.output = this.output;
  }

  #write(chunk) {
    if (!this.output.isFull) return this.#transform(chunk);
    return upon((this.output.room = deferred()).promise, () => {
      if (this.sink.status === "erroring") throw this.sink.error;
      return this.#transform(chunk);
    });
  }

  #transform(chunk) {
    // If `cancel` is in progress, wait for it and then fail the write.
    if (this.#ending) return upon(this.#ending, () => rejected(this.sink.error));
    let result;
    try {
      result = this.transform ? this.transform(chunk, this.controller) : this.enqueue(chunk);
    } catch (error) {
      result = rejected(error);
    }
    if (result !== undefined) return upon(resolved(result), undefined, this.#transformFailed);
  }

  #transformFailed = (error) => {
    this.fail(error);
    throw error;
  };

  enqueue(chunk) {
    const { output } = this;
    output.checkOpen();
    try {
      output.enqueue(chunk);
    } catch (error) {
      this.failInput(error);
      throw output.error;
    }
    if (!output.wantsChunks) output.isFull = true;
  }

  fail(error) {
    this.output.fail(error);
    this.failInput(error);
  }

  failInput(error) {
    this.cancel = undefined;
    this.sink.fail(error);
    this.output.unblock();
  }

  /** Calls `flush` or `cancel` because one side has ended, and then ends the other side. */
  #end(callback, argument, other, onDone, onError) {
    if (this.#ending) return this.#ending;
    const { promise, resolve, reject } = deferred();
    this.#ending = promise;
    after(
      callback && attempt(callback, argument),
      () => (other.status === "errored" ? reject(other.error) : resolve(void onDone())),
      (error) => (onError(error), reject(error)),
    );
    return promise;
  }

  #endOutput(callback, argument, onDone) {
    return this.#end(callback, argument, this.output, onDone, (error) => this.output.fail(error));
  }

  #cancelled(reason) {
    const fail = (error) => this.failInput(error);
    return this.#end(this.cancel, reason, this.sink, () => fail(reason), fail);
  }
}

export class TransformStreamDefaultController {
  #transformer;

  constructor(transformer) {
    this.#transformer = internal(transformer, Transformer);
  }

  get desiredSize() {
    return this.#transformer.output.desiredSize;
  }

  enqueue(chunk = undefined) {
    this.#transformer.enqueue(chunk);
  }

  error(error = undefined) {
    this.#transformer.fail(error);
  }

  terminate() {
    this.#transformer.output.close();
    this.#transformer.failInput(invalidState("TransformStream has been terminated"));
  }
}

export class TransformStream {
  #readable;
  #writable;

  /** @param {any} transformer @param {any} writableStrategy @param {any} readableStrategy */
  constructor(transformer = undefined, writableStrategy = undefined, readableStrategy = undefined) {
    if (transformer === null) throw new TypeError("the transformer must be an object");
    const [writable, readable] = [strategyOf(writableStrategy), strategyOf(readableStrategy)];
    const object = dictionary(transformer, "the transformer");
    const [cancel, flush, start, transform] = ["cancel", "flush", "start", "transform"].map((name) =>
      methodOf(object, name),
    );
    if (object.readableType !== undefined || object.writableType !== undefined)
      throw new RangeError("a TransformStream cannot have a readableType or a writableType");
    const { sink, output, controller } = new Transformer({ transform, flush, cancel }, writable, readable);
    const started = deferred();
    this.#writable = new WritableStream(sink.start(started.promise));
    this.#readable = new ReadableStream(output.start(started.promise));
    started.resolve(start?.(controller));
  }

  get readable() {
    return this.#readable;
  }

  get writable() {
    return this.#writable;
  }
}

/** A transformer that passes on copies of bytes, and checks their total length if one is given. */
function passBytes(length) {
  let count = 0;
  return {
    transform(chunk, controller) {
      const bytes = typeof chunk === "string" ? encode(chunk) : bytesOf(chunk).slice();
      if ((count += bytes.length) > length) throw new TypeError(`more than ${length} bytes were written`);
      if (bytes.length > 0) controller.enqueue(bytes);
    },
    flush() {
      if (count < length) throw new TypeError(`only ${count} of ${length} bytes were written`);
    },
  };
}

export class IdentityTransformStream extends TransformStream {
  constructor(strategy = undefined) {
    super(passBytes(), strategy);
  }
}

export class FixedLengthStream extends TransformStream {
  constructor(length, strategy = undefined) {
    super(passBytes(byteCount(Number(length), "the length")), strategy);
    sized(this.readable, Number(length));
  }
}

tag(TransformStream, TransformStreamDefaultController, IdentityTransformStream, FixedLengthStream);
