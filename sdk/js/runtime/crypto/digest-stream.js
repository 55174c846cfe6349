// Cloudflare's `crypto.DigestStream`. The node hashes in one call, so the input stays in memory until the stream closes.
import { bytesOf, concat, encode } from "../bytes.js";
import { WritableStream } from "../streams/writable.js";
import { HASHES, known } from "./algorithms.js";
import { digest } from "./primitives.js";

export class DigestStream extends WritableStream {
  bytesWritten = 0n;

  /** @param {string | { name: string }} algorithm */
  constructor(algorithm) {
    const name = known(algorithm, [...HASHES, "MD5"]);
    const { promise, resolve, reject } = Promise.withResolvers();
    const chunks = [];
    super({
      write: (/** @type {string | ArrayBuffer | ArrayBufferView} */ chunk) => {
        const bytes = typeof chunk === "string" ? encode(chunk) : bytesOf(chunk).slice();
        chunks.push(bytes);
        this.bytesWritten += BigInt(bytes.length);
      },
      close: () => resolve(digest(name, concat(chunks.splice(0))).buffer),
      abort: reject,
    });
    this.digest = promise;
  }
}
