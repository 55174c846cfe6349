// The bodies of requests and responses between a stub and its object. A small one is part of the message, and any
// other is streamed through an operation.
import { asBytes, isStream } from "../../body.js";
import { inObject } from "../../operations.js";
import { ByteSource } from "../../streams/byte-source.js";
import { ReadableStream, sized } from "../../streams/readable.js";
import { Upload } from "../../upload.js";
import { writeMessage } from "./messages.js";

/** In bytes or characters. */
const INLINE_MAX = 256 * 1024;

/**
 * Returns the message for a request or response, and the upload if its body has to be streamed.
 * @param {Record<string, unknown>} head
 * @param {any} content The result of `takeContent`.
 * @returns {{ message: string | Uint8Array, upload?: Upload }}
 */
export function withBody(head, content) {
  if (content === null || (!isStream(content) && content.length <= INLINE_MAX)) {
    if (content !== null) head.body = "inline";
    return { message: writeMessage(JSON.stringify(head), content ?? "") };
  }
  const upload = new Upload(asBytes(content));
  head.body = "stream";
  head.length = upload.length;
  return { message: writeMessage(JSON.stringify(head), ""), upload };
}

/** Replaces a `Content-Length` that may be stale. @param {Record<string, string[]>} headers @param {number} [length] */
export function setLength(headers, length) {
  if (length === undefined) delete headers["content-length"];
  else headers["content-length"] = [`${length}`];
}

/**
 * A byte stream of the chunks that `next` returns.
 * @param {object} options
 * @param {() => Promise<Uint8Array | undefined>} options.next
 * @param {(reason: unknown) => void} options.cancel
 * @param {number} [options.length]
 * @param {{ descriptor: number, bytes: number, stop: (reason: unknown) => void, upload?: Upload }} [options.ahead] How
 *   far to read the operation without a reader.
 */
export function incomingStream({ next, cancel, length, ahead }) {
  async function pull() {
    let chunk = await next();
    while (chunk?.length === 0) chunk = await next();
    if (!source.isOpen) return;
    if (chunk) return source.enqueue(chunk);
    source.close();
    source.byobRequest?.respond(0);
  }

  const source = new ByteSource(pull, cancel, ahead?.bytes ?? 0);
  const stream = sized(new ReadableStream(source.start()), length);
  if (ahead) inObject?.trackBody(ahead.descriptor, stream, ahead.stop, ahead.upload);
  return stream;
}
