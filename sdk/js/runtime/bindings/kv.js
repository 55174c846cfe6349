// A Workers KV namespace. Applications match on Cloudflare's error messages, so the common ones are the same.
import { collect } from "../body.js";
import { decode, encode, isBinary } from "../bytes.js";
import { isObject } from "../streams/arguments.js";
import { ReadableStream } from "../streams/readable.js";
import { bodyOf, call, text, upload } from "./objects.js";

const [KEY_MAX_BYTES, METADATA_MAX_BYTES, VALUE_MAX_BYTES] = [512, 1024, 25 * 1024 * 1024];

/** @param {unknown} isValid @param {string} method @param {string} message */
function check(isValid, method, message) {
  if (!isValid) throw new Error(`KV ${method} failed: ${message}`);
}

/** @param {string} name @param {number} size @param {number} max */
const checkSize = (name, size, max) =>
  check(size <= max, "PUT", `413 ${name} length of ${size} exceeds limit of ${max}.`);

/** @param {string} method @param {unknown} name */
function keyOf(method, name) {
  const key = text(name);
  if (key === "") throw new TypeError("Key name cannot be empty.");
  if (key === "." || key === "..") throw new TypeError(`"${key}" is not allowed as a key name.`);
  const { length } = encode(key);
  check(length <= KEY_MAX_BYTES, method, `414 UTF-8 encoded length of ${length} exceeds key length limit of 512.`);
  return key;
}

/** The expiry in milliseconds. @param {{ expiration?: number, expirationTtl?: number }} options */
function expiryOf({ expiration, expirationTtl }) {
  if (expiration === undefined && expirationTtl === undefined) return;
  const [now, given] = [Math.floor(Date.now() / 1000), Math.trunc(expirationTtl ?? expiration ?? 0) || 0];
  if (given >= 2 ** 31) throw new TypeError(`an expiration is in seconds, and ${given} is out of range`);
  const [name, ttl] = expirationTtl === undefined ? ["expiration", given - now] : ["expiration_ttl", given];
  check(ttl >= 60, "PUT", `400 Invalid ${name} of ${given}. Expiration TTL must be at least 60.`);
  return (now + ttl) * 1000;
}

/** The whole seconds for which a read may be stale, if any. @param {any} cacheTtl */
function cacheTtlOf(cacheTtl) {
  return cacheTtl >= 1 ? Math.min(Math.trunc(cacheTtl), 2 ** 31) : undefined;
}

/** @param {import("./objects.js").Info} info @param {string} type */
async function readValue(info, type) {
  if (type === "stream") return bodyOf(info);
  const bytes = info.content ?? (await collect(bodyOf(info)));
  if (type === "text") return decode(bytes);
  if (type === "json") return JSON.parse(decode(bytes));
  if (type === "arrayBuffer") return bytes.buffer;
  throw new TypeError('Unknown response type. Possible types are "text", "arrayBuffer", "json", and "stream".');
}

/** @type {(info: import("./objects.js").Info, type: string) => Promise<object>} */
const readEntry = async (info, type) => ({
  value: await readValue(info, type),
  metadata: JSON.parse(info.metadata || "null"),
});

class KvNamespace {
  #store;

  /** @param {string} id */
  constructor(id) {
    this.#store = `kv:${id}`;
  }

  /** @param {unknown} keys @param {any} options @param {typeof readValue} read */
  async #get(keys, options, read) {
    const type = typeof options === "string" ? options : (options?.type ?? "text");
    const cacheTtl = cacheTtlOf(options?.cacheTtl);
    const find = (/** @type {string} */ key) => call({ op: "get", store: this.#store, key, cache_ttl: cacheTtl });
    if (!Array.isArray(keys)) return find(keyOf("GET", keys)).then((info) => info && read(info, type));
    check(type === "text" || type === "json", "GET_BULK", `400 "${type}" is not a valid type. Use "json" or "text"`);
    check(keys.length <= 100, "GET_BULK", "400 You can request a maximum of 100 keys");
    check(keys.length > 0, "GET_BULK", "400 You must request a minimum of 1 key");
    const names = keys.map((key) => keyOf("GET_BULK", key));
    const found = await Promise.all(names.map(find));
    const size = found.reduce((sum, info) => sum + (info?.size ?? 0), 0);
    check(size <= VALUE_MAX_BYTES, "GET_BULK", "413 Total size of request exceeds the limit of 25MB");
    const values = new Map();
    for (const [at, info] of found.entries()) values.set(names[at], info && (await read(info, type)));
    return values;
  }

  /** @param {unknown} keys @param {unknown} options */
  get(keys, options) {
    return this.#get(keys, options, readValue);
  }

  /** @param {unknown} keys @param {unknown} options */
  async getWithMetadata(keys, options) {
    const result = await this.#get(keys, options, readEntry);
    return Array.isArray(keys) ? result : { value: null, metadata: null, ...result, cacheStatus: null };
  }

  /** @param {unknown} name @param {unknown} value @param {any} options */
  async put(name, value, options) {
    const [key, expires] = [keyOf("PUT", name), expiryOf(options ?? {})];
    if (!isObject(value)) value = `${value}`;
    else if (!isBinary(value) && !(value instanceof ReadableStream))
      throw new TypeError(
        "KV put() accepts only strings, ArrayBuffers, ArrayBufferViews, and ReadableStreams as values.",
      );
    const metadata = JSON.stringify(options?.metadata ?? undefined) ?? "";
    checkSize("Metadata", encode(metadata).length, METADATA_MAX_BYTES);
    const request = { op: "put", store: this.#store, key, metadata, expires };
    await upload(request, value, (size) => checkSize("Value", size, VALUE_MAX_BYTES));
  }

  /** @param {unknown} name */
  async delete(name) {
    await call({ op: "delete", store: this.#store, keys: [keyOf("DELETE", name)] });
  }

  /** @param {any} options */
  async list(options) {
    const limit = options?.limit >= 1 ? Math.trunc(options.limit) : 1000;
    check(limit <= 1000, "GET", `400 Invalid key_count_limit of ${limit}. Please specify an integer less than 1000.`);
    const query = { prefix: text(options?.prefix ?? ""), cursor: options?.cursor || undefined, limit };
    const { objects, cursor } = await call({ op: "list", store: this.#store, ...query });
    const keys = objects.map(({ key, expires, metadata }) => ({
      name: key,
      ...(expires && { expiration: Math.floor(expires / 1000) }),
      ...(metadata && { metadata: JSON.parse(metadata) }),
    }));
    return { keys, list_complete: !cursor, ...(cursor && { cursor }), cacheStatus: null };
  }
}

/** @param {{ store: string }} options */
export default ({ store }) => new KvNamespace(store);
