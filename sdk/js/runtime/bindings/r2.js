// An R2 bucket. A multipart upload is the key `ID` in a second store, and its parts are the keys `ID/NUMBER`.
import { Blob, contentOf } from "../blob.js";
import { collect } from "../body.js";
import { bytesOf, decode, isBinary } from "../bytes.js";
import { digest, randomBytes } from "../crypto/primitives.js";
import { stateOf } from "../streams/readable.js";
import { bodyOf, call, text, upload } from "./objects.js";
import { HTTP_FIELDS, check, checksumOf, conditionOf, keyOf, metadataOf, rangeOf, satisfies } from "./r2-options.js";

const PART_MIN_BYTES = 5 * 1024 * 1024;

/** @typedef {import("./objects.js").Info} Info @typedef {{ offset: number, length: number }} Range */

/** @param {unknown} value */
const uploadable = (value) => (value instanceof Blob ? contentOf(value) : (value ?? ""));

class R2Object {
  /** @param {Info} info @param {Range} [range] */
  constructor({ key, version, size, etag, uploaded, metadata }, range, include = ["httpMetadata", "customMetadata"]) {
    const stored = JSON.parse(metadata || "{}");
    const { httpMetadata = {}, customMetadata = {}, checksum, storageClass = "Standard" } = stored;
    httpMetadata.cacheExpiry &&= new Date(httpMetadata.cacheExpiry);
    const hashes = {
      ...(!etag.includes("-") && { md5: etag }),
      ...(checksum && { [checksum.algorithm]: checksum.hex }),
    };
    const httpEtag = `"${etag}"`;
    Object.assign(this, { key, version, size, etag, httpEtag, uploaded: new Date(uploaded), storageClass });
    this.checksums = Object.defineProperty({}, "toJSON", { value: () => hashes });
    for (const name in hashes) this.checksums[name] = Uint8Array.fromHex(hashes[name]).buffer;
    this.httpMetadata = include.includes("httpMetadata") ? httpMetadata : {};
    this.customMetadata = include.includes("customMetadata") ? customMetadata : {};
    this.range = range;
  }

  /** @param {Response["headers"]} headers */
  writeHttpMetadata(headers) {
    for (const [field, header] of HTTP_FIELDS) {
      const value = this.httpMetadata[field];
      if (value !== undefined) headers.set(header, value.toUTCString?.() ?? value);
    }
  }
}

class R2ObjectBody extends R2Object {
  #body;

  /** @param {Info} info @param {Range} range */
  constructor(info, range) {
    super(info, range);
    this.#body = bodyOf(info, range.offset, range.length);
  }

  get body() {
    return this.#body;
  }

  get bodyUsed() {
    return stateOf(this.#body).isDisturbed;
  }

  async bytes() {
    if (this.bodyUsed || this.#body.locked) throw new TypeError("Body has already been used.");
    return collect(this.#body);
  }

  async arrayBuffer() {
    return (await this.bytes()).buffer;
  }

  async text() {
    return decode(await this.bytes()).replace(/^\ufeff/, "");
  }

  async json() {
    return JSON.parse(await this.text());
  }

  async blob() {
    return new Blob([await this.bytes()], { type: this.httpMetadata.contentType });
  }
}

/** @param {string} bucket @param {string} key @param {string} uploadId */
function multipartUpload(bucket, key, uploadId) {
  const [store, prefix, target] = [`uploads:${bucket}`, `${uploadId}/`, { store: `r2:${bucket}`, upload: uploadId }];
  /** The object's metadata, if the upload exists and is for this key. */
  async function find() {
    const info = await call({ op: "head", store, key: uploadId });
    const { key: owner, ...metadata } = JSON.parse(info?.metadata || "{}");
    return owner === key && JSON.stringify(metadata);
  }
  /** @param {number} number @param {unknown} value */
  async function uploadPart(number, value) {
    const partNumber = Math.trunc(number);
    if (!(partNumber >= 1 && partNumber <= 10000)) throw new TypeError("Part number must be between 1 and 10000.");
    // The caller may reuse its buffer while the upload is looked up.
    if (isBinary(value)) value = bytesOf(value).slice();
    check(await find(), "uploadPart", "upload");
    const { etag } = await upload({ op: "put", store, key: prefix + partNumber }, uploadable(value));
    return { partNumber, etag };
  }
  /** @param {{ partNumber: number, etag: string }[]} chosen */
  async function complete(chosen) {
    const method = "completeMultipartUpload";
    const metadata = check(await find(), method, "upload");
    const stored = new Map();
    for (let page; !page || page.cursor; ) {
      page = await call({ op: "list", store, prefix, cursor: page?.cursor });
      for (const part of page.objects) stored.set(part.key, part);
    }
    const sorted = chosen.toSorted((left, right) => left.partNumber - right.partNumber);
    const parts = sorted.map(({ partNumber, etag }, at) => {
      const part = stored.get(prefix + partNumber);
      check(stored.delete(part?.key) && part.etag === etag, method, "part");
      check(at === sorted.length - 1 || part.size >= PART_MIN_BYTES, method, "smallPart");
      return part.version;
    });
    const etag = `${digest("MD5", Uint8Array.fromHex(sorted.map((part) => part.etag).join(""))).toHex()}-${parts.length}`;
    return new R2Object(check(await call({ op: "complete", ...target, key, metadata, parts, etag }), method, "upload"));
  }
  const abort = async () => void ((await find()) && (await call({ op: "abort", ...target })));
  return Object.assign(Object.create({ uploadPart, complete, abort }), { key, uploadId });
}

class R2Bucket {
  #name;

  /** @param {string} name */
  constructor(name) {
    this.#name = name;
  }

  /** @param {unknown} key */
  async head(key) {
    const info = await call({ op: "head", store: `r2:${this.#name}`, key: keyOf("head", key) });
    return info && new R2Object(info, rangeOf(null, info.size));
  }

  /** @param {unknown} key @param {any} options */
  async get(key, options) {
    const condition = conditionOf(options?.onlyIf);
    const info = await call({ op: "get", store: `r2:${this.#name}`, key: keyOf("get", key) });
    if (info && !satisfies(info, condition)) return new R2Object(info, rangeOf(null, info.size));
    return info && new R2ObjectBody(info, rangeOf(options?.range, info.size));
  }

  /** @param {unknown} key @param {unknown} value @param {any} options */
  async put(key, value, options) {
    const [condition, checksum] = [conditionOf(options?.onlyIf), checksumOf(options)];
    const metadata = JSON.stringify({ ...metadataOf("put", options), checksum });
    const request = { op: "put", store: `r2:${this.#name}`, key: keyOf("put", key), metadata, condition, checksum };
    const info = await upload(request, uploadable(value)).catch((error) => {
      if (!checksum || !/^checksum mismatch/.test(error?.message)) throw error;
      const name = checksum.algorithm.toUpperCase().replace("SHA", "SHA-");
      throw new Error(
        `put: The ${name} checksum you specified did not match what we received.\n${error.message} (10037)`,
      );
    });
    return info && new R2Object(info);
  }

  /** @param {unknown} keys */
  async delete(keys) {
    await call({ op: "delete", store: `r2:${this.#name}`, keys: [keys].flat().map((key) => keyOf("delete", key)) });
  }

  /** @param {any} options */
  async list(options) {
    const names = ["prefix", "delimiter", "startAfter", "cursor"];
    const [prefix, delimiter, after, cursor] = names.map((name) => text(options?.[name] ?? "") || undefined);
    const limit = Math.trunc(options?.limit ?? 1000);
    check(limit >= 1 && limit <= 1000, "list", "limit");
    const page = await call({ op: "list", store: `r2:${this.#name}`, prefix, delimiter, after, cursor, limit });
    const objects = page.objects.map((info) => new R2Object(info, undefined, options?.include ?? []));
    return { objects, truncated: !!page.cursor, cursor: page.cursor ?? undefined, delimitedPrefixes: page.prefixes };
  }

  /** @param {unknown} key @param {unknown} options */
  async createMultipartUpload(key, options) {
    const [method, uploadId] = ["createMultipartUpload", randomBytes(24).toHex()];
    const metadata = JSON.stringify({ key: keyOf(method, key), ...metadataOf(method, options) });
    await call({ op: "put", store: `uploads:${this.#name}`, key: uploadId, metadata });
    return this.resumeMultipartUpload(key, uploadId);
  }

  /** @param {unknown} key @param {unknown} uploadId */
  resumeMultipartUpload(key, uploadId) {
    return multipartUpload(this.#name, text(key), text(uploadId));
  }
}

/** @param {{ store: string }} options */
export default ({ store }) => new R2Bucket(store);
