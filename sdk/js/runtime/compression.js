// `CompressionStream` and `DecompressionStream`. The node does the work, in steps with bounded output.
import { bytesOf, tag } from "./bytes.js";
import { StreamPair } from "./encoding.js";
import { ReadableStream, stateOf } from "./streams/readable.js";
import { webCall } from "./web-call.js";
import { WritableStream, sinkOf } from "./streams/writable.js";

const FORMATS = ["gzip", "deflate", "deflate-raw"];
/** How much output may wait for a reader. Programs often write everything before they begin to read. */
const QUEUE = { highWaterMark: 1024 * 1024, size: (chunk) => chunk.length };
/** Input bytes per step. It exceeds what the node consumes, so a slice's end is not mistaken for the input's end. */
const SLICE = 64 * 1024;
/** The length of the trailer after a step's output: bytes consumed (4) and an end flag (1). */
const TRAILER_BYTES = 5;

const release = (id) => webCall("compression.close", id);
const abandoned = new FinalizationRegistry(release);
let lastId = 0;

/** One stream on the node, opened on first use. It compresses if it has a level. */
export class Codec {
  #options;
  #id = 0;
  hasEnded = false;

  constructor(format, level) {
    this.#options = { format, level };
  }

  /** Yields the output for `input`, and returns the input that follows the end of the compressed data. */
  *process(input, finish) {
    if (this.#id === 0) {
      webCall("compression.open", { id: ++lastId, ...this.#options });
      abandoned.register(this, (this.#id = lastId));
    }
    while (!this.hasEnded) {
      const result = webCall("compression.step", { id: this.#id, finish }, input.subarray(0, SLICE));
      const length = result.length - TRAILER_BYTES;
      const consumed = new DataView(result.buffer).getUint32(length, true);
      this.hasEnded = result[length + 4] === 1;
      input = input.subarray(consumed);
      if (length > 0) yield new Uint8Array(result.buffer.transferToFixedLength(length));
      else if (consumed === 0) break;
    }
    return input;
  }

  close() {
    if (this.#id !== 0) release(this.#id);
  }
}

/** Unlike a `TransformStream`, this applies backpressure within a chunk, whose output can be 1,000 times larger. */
function sides(format, level) {
  if (!FORMATS.includes(format)) throw new TypeError(`the format must be one of ${FORMATS.join(", ")}`);
  const codec = new Codec(format, level);
  let output, input, resume, failure;

  function fail(reason) {
    failure ??= { reason };
    codec.close();
    output.error(reason);
    input.error(reason);
    resume?.();
  }

  async function pass(chunk, finish) {
    try {
      if ((chunk?.buffer ?? chunk) instanceof SharedArrayBuffer) throw new TypeError("a chunk cannot be shared");
      // Copied, because the writer may reuse the chunk while this waits for the reader.
      const steps = codec.process(bytesOf(chunk).slice(), finish);
      let step;
      while (!(step = steps.next()).done) {
        output.enqueue(step.value);
        while (!failure && output.desiredSize <= 0) await new Promise((resolve) => (resume = resolve));
        if (failure) throw failure.reason;
      }
      if (step.value.length > 0) throw new TypeError("the compressed data is invalid: other data follows its end");
      if (finish) output.close();
    } catch (error) {
      fail(error);
      throw error;
    }
  }

  const source = { start: (controller) => (output = controller), pull: () => resume?.(), cancel: fail };
  const sink = {
    start(controller) {
      input = controller;
      // Listen to the signal, because a sink's `abort` waits for the current write, which may be blocked on a reader.
      const { signal } = controller;
      signal.addEventListener("abort", () => queueMicrotask(() => fail(signal.reason)));
    },
    write: (chunk) => pass(chunk, false),
    close: () => pass(new Uint8Array(), true),
  };
  const readable = new ReadableStream(source, QUEUE);
  const writable = new WritableStream(sink);
  sinkOf(writable).output = stateOf(readable);
  return { readable, writable };
}

export class CompressionStream extends StreamPair {
  constructor(format) {
    super(sides(`${format}`, 6));
  }
}

export class DecompressionStream extends StreamPair {
  constructor(format) {
    super(sides(`${format}`));
  }
}

tag(CompressionStream, DecompressionStream);
