// `node:zlib`: the one-shot functions for gzip and deflate. There are no stream classes and no Brotli.
import { bytesOf, encode } from "../bytes.js";
import { Codec } from "../compression.js";

export const constants = Object.freeze({
  Z_NO_COMPRESSION: 0,
  Z_BEST_SPEED: 1,
  Z_BEST_COMPRESSION: 9,
  Z_DEFAULT_COMPRESSION: -1,
});

const isGzip = (bytes) => bytes[0] === 0x1f && bytes[1] === 0x8b;
const coded = (error, code) => Object.assign(error, { code });

/** Without a format, it is taken from the data. Without a level, this decompresses. */
function convert(data, options, format, level) {
  if (options?.dictionary) throw new TypeError("node:zlib has no dictionaries here");
  let input = typeof data === "string" ? encode(data) : bytesOf(data);
  format ??= isGzip(input) ? "gzip" : "deflate";
  const limit = options?.maxOutputLength ?? Infinity;
  const chunks = [];
  let length = 0;
  // As in Node, gzip members are concatenated and other trailing data is ignored.
  do {
    const codec = new Codec(format, level);
    try {
      const steps = codec.process(input, true);
      let step;
      while (!(step = steps.next()).done) {
        if ((length += step.value.length) > limit)
          throw coded(new RangeError(`the output is larger than ${limit} bytes`), "ERR_BUFFER_TOO_LARGE");
        chunks.push(step.value);
      }
      input = step.value;
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      throw coded(new Error(error.message), error.message.endsWith("truncated") ? "Z_BUF_ERROR" : "Z_DATA_ERROR");
    } finally {
      codec.close();
    }
  } while (format === "gzip" && isGzip(input));
  return globalThis.Buffer.concat(chunks, length);
}

const compressing = (format) => (data, options) =>
  convert(data, options, format, (options?.level ?? -1) === -1 ? 6 : options.level);
const decompressing = (format) => (data, options) => convert(data, options, format);

const withCallback = (run) => (data, options, callback) => {
  if (typeof options === "function") [options, callback] = [undefined, options];
  if (typeof callback !== "function") throw new TypeError("the last argument must be a callback");
  new Promise((resolve) => resolve(run(data, options))).then((result) => callback(null, result), callback);
};

export const gzipSync = compressing("gzip");
export const deflateSync = compressing("deflate");
export const deflateRawSync = compressing("deflate-raw");
export const gunzipSync = decompressing("gzip");
export const inflateSync = decompressing("deflate");
export const inflateRawSync = decompressing("deflate-raw");
export const unzipSync = decompressing();
export const gzip = withCallback(gzipSync);
export const deflate = withCallback(deflateSync);
export const deflateRaw = withCallback(deflateRawSync);
export const gunzip = withCallback(gunzipSync);
export const inflate = withCallback(inflateSync);
export const inflateRaw = withCallback(inflateRawSync);
export const unzip = withCallback(unzipSync);

/** @param {string | BufferSource} data */
export function crc32(data, initial = 0) {
  let crc = ~initial;
  for (const byte of typeof data === "string" ? encode(data) : bytesOf(data)) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (0xedb88320 & -(crc & 1));
  }
  return ~crc >>> 0;
}

export default {
  crc32,
  ...{ gzipSync, deflateSync, deflateRawSync, gunzipSync, inflateSync, inflateRawSync, unzipSync },
  ...{ gzip, deflate, deflateRaw, gunzip, inflate, inflateRaw, unzip, constants },
};
