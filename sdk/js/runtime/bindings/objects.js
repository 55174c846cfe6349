// The host's object stores, on which KV and R2 are built.
import { host } from "orama:native";
import { bytesOf, concat, decode, encode } from "../bytes.js";
import { Operation, inObject } from "../operations.js";
import { ByteSource } from "../streams/byte-source.js";
import { ReadableStream, sized, stateOf, streamOf } from "../streams/readable.js";

const CHUNK_BYTES = 512 * 1024;
/** The most that one call can carry. */
const CALL_MAX_BYTES = 32 * 1024 * 1024;

/**
 * @typedef {{ key: string, version: string, size: number, etag: string, uploaded: number, expires: number | null,
 *   metadata: string, content?: Uint8Array<ArrayBuffer> }} Info Only a `get` of a small value has `content`.
 */

/** @param {unknown} value */
export const text = (value) => `${value}`.toWellFormed();

/** @param {object} request @param {string | Uint8Array} data */
const start = (request, data = "") => new Operation(host.object_start(JSON.stringify(request), data));

/** @param {Operation} operation */
async function resultOf(operation) {
  let result;
  for (let frame; (frame = await operation.next()); )
    if (result) result.content = frame.data;
    else result = JSON.parse(decode(frame.data));
  return result;
}

/** Calls wait for a slot, because a `get` for each key of a list would exceed the limit of open operations. */
let freeSlots = 100;
const queued = [];

/** @param {object} request @param {Uint8Array} [data] */
export async function call(request, data) {
  if (freeSlots <= 0) data = data?.slice();
  if (--freeSlots < 0) await new Promise((resolve) => queued.push(resolve));
  try {
    return await resultOf(start(request, data));
  } finally {
    freeSlots++;
    queued.shift()?.();
  }
}

/** A value as a stream. Nothing is opened until it is read, so it can be ignored. @param {Info} info */
export function bodyOf({ content, version, size }, offset = 0, length = size) {
  if (content || length === 0) return streamOf(content?.slice(offset, offset + length) ?? new Uint8Array());
  let operation;
  /** @param {any} controller */
  async function pull(controller) {
    const frame = await (operation ??= start({ op: "read", version, offset, length })).next();
    if (frame) return controller.enqueue(frame.data);
    controller.close();
    controller.byobRequest?.respond(0);
  }
  const cancel = () => operation?.cancel();
  const stream = sized(new ReadableStream({ type: "bytes", pull, cancel }), length);
  inObject?.trackBody(0, stream, cancel);
  return stream;
}

/**
 * Stores a string, bytes or a stream. If the stream fails or `checkSize` throws, nothing is stored.
 * @param {object} request @param {any} value @param {(size: number) => void} [checkSize]
 */
export async function upload(request, value, checkSize) {
  if (!(value instanceof ReadableStream)) {
    const bytes = typeof value === "string" ? encode(value) : bytesOf(value);
    checkSize?.(bytes.length);
    if (bytes.length <= CALL_MAX_BYTES) return call(request, bytes);
    value = [bytes];
  } else if (value.locked || stateOf(value).isDisturbed) {
    // Otherwise a retry would replace the value with the unread rest of the stream.
    throw new TypeError("The stream is locked or has already been read. A retry needs a new stream.");
  }
  // A byte stream hands its chunks over. Any other source may reuse its buffer.
  const ownsChunks = value instanceof ReadableStream && stateOf(value) instanceof ByteSource;
  const pending = [];
  let [size, sent] = [0, 0];
  let operation;
  const write = (last = false) => call({ op: "write", to: operation.descriptor, last }, concat(pending.splice(0)));
  try {
    for await (const chunk of value)
      for (let rest = bytesOf(chunk); rest.length > 0; rest = rest.subarray(CHUNK_BYTES)) {
        pending.push(ownsChunks ? rest.subarray(0, CHUNK_BYTES) : rest.slice(0, CHUNK_BYTES));
        size += Math.min(rest.length, CHUNK_BYTES);
        checkSize?.(size);
        if (size - sent < CHUNK_BYTES) continue;
        sent = size;
        operation ??= start({ ...request, stream: true });
        if (!(await write())) return await resultOf(operation);
      }
    if (!operation) return await call(request, concat(pending));
    await write(true);
    return await resultOf(operation);
  } finally {
    operation?.cancel();
  }
}
