// Pipes a readable stream to a writable stream. No promise is created per chunk.
import { AbortSignal } from "../events.js";
import { dictionary, invalidState } from "./arguments.js";
import { deferred, ignore, later, rejected, resolved, upon } from "./promises.js";

/** The outcome of a pipe that has not failed. Any other value, even undefined, is an error. */
const SUCCESS = Symbol();

export function pipeOptions(options) {
  const { preventAbort, preventCancel, preventClose, signal } = dictionary(options, "the options");
  if (signal !== undefined && !(signal instanceof AbortSignal && typeof signal.aborted === "boolean"))
    throw new TypeError("signal must be an AbortSignal");
  return { preventAbort, preventCancel, preventClose, signal };
}

/**
 * @param {import("./source.js").Source} source
 * @param {import("./sink.js").Sink} sink
 */
export function pipe(source, sink, { preventAbort, preventCancel, preventClose, signal }) {
  const reader = source.lock();
  const writer = sink.lock();
  const done = deferred();
  let isReading = false;
  let isStopping = false;
  let chunk;
  /** How many chunks have been read but not written, and what to do when there are none. */
  let unwritten = 0;
  let afterWrites;

  function written() {
    if (--unwritten === 0 && afterWrites) later(afterWrites);
  }

  const writeRequest = { resolve: written, reject: written };
  const readRequest = {
    chunk(value) {
      chunk = value;
      unwritten++;
      // `enqueue` must not call the sink synchronously.
      later(write);
    },
    close: ignore,
    error: ignore,
  };

  function read() {
    if (isReading || isStopping || sink.hasBackpressure || !sink.isOpen) return;
    isReading = true;
    source.read(readRequest);
  }

  function write() {
    isReading = false;
    sink.write(writer, chunk, writeRequest);
    chunk = undefined;
    read();
  }

  function finish(outcome) {
    sink.onReady = undefined;
    sink.unlock();
    source.unlock();
    signal?.removeEventListener("abort", aborted);
    if (outcome === SUCCESS) done.resolve(undefined);
    else done.reject(outcome);
  }

  /** Writes the chunks that have been read, runs the action, if there is one, and ends the pipe. */
  function stop(outcome, action) {
    if (isStopping) return;
    isStopping = true;
    const act = () => (action ? upon(action(), () => finish(outcome), finish) : finish(outcome));
    if (!sink.isOpen) return void act();
    afterWrites = () => {
      if (unwritten > 0) return;
      afterWrites = undefined;
      act();
    };
    if (unwritten === 0) later(afterWrites);
  }

  function aborted() {
    const { reason } = signal;
    stop(reason, () => {
      const abort = !preventAbort && sink.status === "writable" ? sink.abort(reason) : resolved();
      const cancel = !preventCancel && source.status === "readable" ? source.cancel(reason) : resolved();
      upon(cancel, undefined, ignore);
      return upon(abort, () => cancel);
    });
  }

  function closeSink() {
    if (sink.closeRequest || sink.status === "closed") return resolved();
    return sink.status === "errored" ? rejected(sink.error) : sink.close();
  }

  const sourceFailed = (error) => stop(error, !preventAbort && (() => sink.abort(error)));
  const sinkFailed = (error) => stop(error, !preventCancel && (() => source.cancel(error)));
  const sourceClosed = () => stop(SUCCESS, !preventClose && closeSink);

  source.isDisturbed = true;
  if (signal?.aborted) aborted();
  else if (source.status === "errored") sourceFailed(source.error);
  else if (sink.status === "errored") sinkFailed(sink.error);
  else if (source.status === "closed") sourceClosed();
  else if (sink.closeRequest || sink.status === "closed") sinkFailed(invalidState("The destination is closed"));
  else {
    signal?.addEventListener("abort", aborted);
    upon(reader.promise, sourceClosed, sourceFailed);
    upon(writer.closed.promise, undefined, sinkFailed);
    sink.onReady = read;
    later(read);
  }
  return done.promise;
}
