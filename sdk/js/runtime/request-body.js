// A streamed request body, which the host provides on stdin while the client is still sending it.
import { system } from "orama:native";
import { ready, stopWaiting } from "./operations.js";
import { ByteSource } from "./streams/byte-source.js";
import { ReadableStream, sized } from "./streams/readable.js";

const STDIN = 0;
const CHUNK_MAX_BYTES = 256 * 1024;

/** Counts the streamed bodies of this instance, so that one that a script has kept cannot read a later request. */
let latest = 0;

/**
 * The body of this invocation's request. Nothing is read until the script asks for a chunk.
 * @param {string | null} [contentLength]
 */
export function streamedBody(contentLength) {
  const number = ++latest;
  const isCurrent = () => number === latest && system.isInputStreamed();

  async function pull() {
    let chunk;
    while (chunk === undefined) {
      if (!isCurrent()) throw new TypeError("the request body belongs to an invocation that has ended");
      // Wait even if bytes have arrived, so that a fast client cannot starve timers and operations.
      await ready(STDIN);
      if (!source.isOpen) return;
      chunk = system.readInput(CHUNK_MAX_BYTES);
    }
    if (chunk) return source.enqueue(chunk);
    source.close();
    source.byobRequest?.respond(0);
  }

  function cancel() {
    if (isCurrent()) stopWaiting(STDIN);
  }

  const source = new ByteSource(pull, cancel, 0);
  source.isFromClient = true;
  return sized(new ReadableStream(source.start()), contentLength ? Number(contentLength) : undefined);
}
