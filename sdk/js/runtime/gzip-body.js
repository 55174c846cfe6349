// The gzip body of a fetched response. It is decompressed only if the script reads it, so a relay leaves it unchanged.
import { Codec } from "./compression.js";
import { ReadableStream, sized, stateOf } from "./streams/readable.js";

/** @type {WeakMap<ReadableStream, { stream: ReadableStream, status: number }>} By the decompressed stream. */
const originals = new WeakMap();
/** Some servers send these bytes after a member. */
const PADDING = [0, 9, 10, 13, 32];

/** @param {{ headers: { get(name: string): string | null } }} request */
export const acceptsGzip = ({ headers }) =>
  /(^|,) *gzip *(,|$|; *q=[0.]*[1-9])/i.test(headers.get("accept-encoding") ?? "");

/** Whether a response is all of a gzip file. @param {{ status: number, headers: Record<string, string[]> }} head */
export function isGzip({ status, headers }) {
  if (`${headers["Content-Encoding"]}` !== "gzip") return false;
  const [, last, length] = /^bytes 0-(\d+)\/(\d+)$/.exec(`${headers["Content-Range"]}`) ?? [];
  return status !== 206 || Number(last) + 1 === Number(length);
}

/** @param {ReadableStream} compressed @param {number} status @param {number} [length] */
export function gunzipped(compressed, status, length) {
  /** @type {ReturnType<ReadableStream["getReader"]> | undefined} */
  let reader;
  /** @type {Codec | undefined} The decoder of the current member. */
  let codec;

  async function* decompress() {
    reader = compressed.getReader();
    reader.closed.catch((error) => {
      codec?.close();
      if (stateOf(stream).isOpen) stateOf(stream).fail(error);
    });
    for (let read; !(read = await reader.read()).done; ) {
      for (let input = read.value; input.length > 0; ) {
        if (codec?.hasEnded && PADDING.includes(input[0])) {
          input = input.subarray(1);
          continue;
        }
        if (!codec || codec.hasEnded) codec = new Codec("gzip");
        input = yield* codec.process(input, false);
      }
    }
    if (codec) yield* codec.process(new Uint8Array(), true);
  }

  /** @param {unknown} reason */
  function cancel(reason) {
    codec?.close();
    return (reader ?? compressed).cancel(reason);
  }

  const chunks = decompress();
  /** @param {{ close(): void, enqueue(chunk: unknown): void }} controller */
  async function pull(controller) {
    try {
      const { done, value } = await chunks.next();
      if (done) controller.close();
      else controller.enqueue(value);
    } catch (error) {
      await cancel(error);
      throw error;
    }
  }

  const stream = new ReadableStream({ pull, cancel }, { highWaterMark: 0 });
  originals.set(stream, { stream: sized(compressed, length), status });
  return stream;
}

/** The compressed form of a body that the script has not touched. @param {ReadableStream} stream */
export const compressedOf = (stream) =>
  stream.locked || stateOf(stream).isDisturbed ? undefined : originals.get(stream);
