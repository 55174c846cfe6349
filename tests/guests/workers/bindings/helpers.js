// Helpers for the cases.

/** The result of a call, or the class and message of its error. @param {() => unknown} call */
export async function outcome(call) {
  try {
    const result = await call();
    return result === undefined ? "undefined" : result;
  } catch (error) {
    return `${error.name}: ${error.message}`;
  }
}

/** The outcomes of `call` for each input, in order. @param {any[]} inputs @param {(input: any) => unknown} call */
export async function outcomes(inputs, call = (input) => input()) {
  const results = [];
  for (const input of inputs) results.push(await outcome(() => call(input)));
  return results;
}

/** A seeded generator. @param {number} seed */
export function generator(seed) {
  const below = (end) => {
    seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
    return Math.floor((seed / 2 ** 32) * end);
  };
  const pick = (...items) => items[below(items.length)];
  const text = (pieces, most) => Array.from({ length: below(most + 1) }, () => pick(...pieces)).join("");
  return { below, pick, text };
}

/** Bytes that repeat with a prime period, so that a misplaced chunk changes them. @param {number} size */
export function pattern(size, first = 0) {
  const bytes = new Uint8Array(size);
  for (let at = 0; at < Math.min(size, 251); at++) bytes[at] = first + at;
  for (let filled = 251; filled < size; filled *= 2) bytes.copyWithin(filled, 0, filled);
  return bytes;
}

/** A stream of known length, as R2 requires on Cloudflare. @param {Uint8Array} bytes @param {number} chunkSize */
export function chunked(bytes, chunkSize) {
  let at = 0;
  const pull = (controller) =>
    at < bytes.length ? controller.enqueue(bytes.slice(at, (at += chunkSize))) : controller.close();
  return new ReadableStream({ pull }).pipeThrough(new FixedLengthStream(bytes.length));
}

/** The size and hash of some content. @param {ArrayBuffer | ReadableStream} content */
export async function fingerprint(content) {
  const bytes = content instanceof ReadableStream ? await new Response(content).arrayBuffer() : content;
  return `${bytes.byteLength} ${new Uint8Array(await crypto.subtle.digest("SHA-256", bytes)).toHex().slice(0, 16)}`;
}

/** A stream that fails after these bytes. @param {Uint8Array} bytes */
export function failing(bytes) {
  const source = { start: (controller) => controller.enqueue(bytes), pull: () => Promise.reject(new Error("broken")) };
  return new ReadableStream(source, { highWaterMark: 0 }).pipeThrough(new FixedLengthStream(bytes.length + 1));
}

/** Like `outcome`, for errors whose wording differs. @param {() => unknown} call */
export const errorClass = (call) => Promise.try(call).catch((error) => error.name);

/** Pieces of keys: SQL wildcards, and characters whose order differs between UTF-8 and UTF-16. */
export const KEY_PIECES = ["a", "a", "A", "/", "/", "%", "_", "é", "\uff5e", "😀", "\u{10ffff}"];
