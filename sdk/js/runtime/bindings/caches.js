// `caches`, the Cache API of Workers. An entry is a line of JSON and a body.
//
// A response with `Vary` is stored under a key of its own, and the URL's entry only holds the header names and a random
// part of those keys. Deleting that entry therefore hides every variant.
//
// The host adds the function, its version and the caller to each key (actors/src/cache/responses/scope.rs). It reads
// `host`, `vary` and `headers` from the first line of a value.
import { host } from "orama:native";
import { bytesOf, concat, decode, encode } from "../bytes.js";
import { digest, randomBytes } from "../crypto/primitives.js";
import { listsOf } from "../headers.js";
import { waitUntil } from "../loop.js";
import { Operation } from "../operations.js";
import { Request } from "../request.js";
import { fetchedResponse } from "../response.js";
import { ignore } from "../streams/promises.js";
import { URL } from "../url.js";

/** The TTLs that read and delete an entry, and the longest TTL. */
const [READ, DELETE, YEAR] = [0, -1, 365 * 86400];
const ENTRY_MAX_BYTES = 1 << 20;
const STATUSES = [200, 203, 204, 300, 301, 302, 303, 307, 308, 404, 405, 410, 414, 501];

/** @param {unknown[]} key @param {number} ttl @param {string | Uint8Array} value */
async function access(key, ttl, value = "") {
  const hash = digest("SHA-256", JSON.stringify(key)).toBase64();
  const operation = new Operation(host.response_cache_start(hash, value, ttl));
  const frame = operation.next().finally(() => operation.cancel());
  waitUntil(frame.catch((error) => host.log_error(`caches: ${error.message}`)));
  // An unavailable cache is a miss, but a failed deletion must not look like a successful one.
  return (await (ttl === DELETE ? frame : frame.catch(() => undefined)))?.data;
}

/** @param {unknown[]} key @param {string | undefined} hostname */
async function read(key, hostname) {
  const entry = await access(key, READ, line({ host: hostname }));
  const end = entry?.indexOf(10) ?? 0;
  return entry && { ...JSON.parse(decode(entry.subarray(0, end))), body: entry.slice(end + 1) };
}

const line = (/** @type {object} */ head) => encode(`${JSON.stringify(head)}\n`);
const requestOf = (/** @type {unknown} */ input) => (input instanceof Request ? input : new Request(input));

/**
 * A request's key, as in workerd, and the host name that it belongs to.
 * @param {string | null} name
 * @param {Request} request
 */
function locate(name, { url, cf }) {
  const text = cf?.cacheKey ? String(cf.cacheKey) : url.split("#")[0];
  return { key: [name, text], hostname: URL.parse(text)?.hostname || URL.parse(url)?.hostname };
}

/** @param {{ id: string, vary: string }} index @param {Request} request */
const variantKey = ({ id, vary }, request) => [id, vary.match(/[\w.-]+/g)?.map((name) => request.headers.get(name))];

/** How long a shared cache may serve a response, in seconds. @param {Request} request @param {Response} response */
function lifetime(request, { status, headers }) {
  const full = headers.get("cache-control")?.toLowerCase() ?? "";
  const control = full.replace(/(private|no-cache)=("set-cookie"|set-cookie)/g, "");
  if (!STATUSES.includes(status) || /private|no-store|no-cache/.test(control)) return 0;
  if (headers.has("set-cookie") && control === full) return 0;
  if (request.headers.has("authorization") && !/public|s-maxage|must-revalidate/.test(control)) return 0;
  const maxAge = /s-maxage="?(\d+)/.exec(control) ?? /max-age="?(\d+)/.exec(control);
  return maxAge ? +maxAge[1] : (Date.parse(headers.get("expires") ?? "") - Date.now()) / 1000;
}

/** Applies a request's conditions and range to a stored response. @param {Request} request @param {any} entry */
function respond(request, { status, headers, body, createdAt }) {
  const [tags, since, range] = ["if-none-match", "if-modified-since", "range"].map((name) => request.headers.get(name));
  const isCurrent = tags
    ? tags === "*" || tags.replaceAll("W/", "").split(/ *, */).includes(headers.etag?.[0].replaceAll("W/", ""))
    : Date.parse(headers["last-modified"]) <= Date.parse(since);
  const [, first, last] = /^bytes=(\d*)-(\d*)$/.exec(range) ?? [];
  const validator = request.headers.get("if-range");
  const mayBePartial = !validator || [headers.etag, headers["last-modified"]].flat().includes(validator);
  if (status === 200 && isCurrent) status = 304;
  else if (status === 200 && (first || last) && mayBePartial) {
    const start = first ? +first : Math.max(body.length - +last, 0);
    const end = first && last ? Math.min(+last + 1, body.length) : body.length;
    headers["content-range"] = [`bytes ${start < end ? `${start}-${end - 1}` : "*"}/${body.length}`];
    [status, body] = [start < end ? 206 : 416, body.slice(start, end)];
  }
  const age = Math.max(Math.floor((Date.now() - createdAt) / 1000), 0);
  const added = { age: [`${age}`], "cf-cache-status": ["HIT"], "content-length": [`${body.length}`] };
  return fetchedResponse("", status, { ...headers, ...added }, body);
}

/** @param {string | null} name Null for the default cache. */
const cache = (name) => ({
  /** @param {unknown} input @param {{ ignoreMethod?: boolean }} [options] */
  async match(input, options) {
    const request = requestOf(input);
    if (request.method !== "GET" && !options?.ignoreMethod) return;
    const { key, hostname } = locate(name, request);
    let entry = await read(key, hostname);
    if (entry?.vary) entry = await read(variantKey(entry, request), hostname);
    return entry && respond(request, entry);
  },

  /** @param {unknown} input @param {Response} response */
  async put(input, response) {
    if (response.bodyUsed || response.body?.locked) throw new TypeError("the body of the response is locked or used");
    const [request, vary, { status }] = [requestOf(input), response.headers.get("vary"), response];
    if (request.method !== "GET" || status === 206 || vary?.includes("*"))
      throw new TypeError("caches stores only responses to GET requests, without status 206 and `Vary: *`");
    const age = Math.max(Number(response.headers.get("age")) || 0, 0);
    const ttl = Math.min(lifetime(request, response) - age, YEAR);
    const headers = { ...listsOf(response.headers), "set-cookie": undefined, "transfer-encoding": undefined };
    const { key, hostname } = locate(name, request);
    /** @type {Uint8Array[]} */
    const chunks = [line({ host: hostname, status, headers, createdAt: Date.now() - age * 1000 })];
    const reader = response.body?.getReader();
    for (let size = chunks[0].length; ; ) {
      // Not awaited: cancelling a clone's body settles only when the original has been read.
      if (!(ttl >= 1 && size <= ENTRY_MAX_BYTES)) return void reader?.cancel().catch(ignore);
      const chunk = (await reader?.read())?.value;
      if (!chunk) break;
      chunks.push(bytesOf(chunk));
      size += chunk.byteLength;
    }
    let index = vary && (await read(key, hostname));
    if (vary && index?.vary !== vary) {
      index = { host: hostname, vary, id: randomBytes(16).toBase64() };
      await access(key, YEAR, line(index));
    }
    await access(vary ? variantKey(index, request) : key, ttl, concat(chunks));
  },

  /** @param {unknown} input @param {{ ignoreMethod?: boolean }} [options] */
  async delete(input, options) {
    const request = requestOf(input);
    if (request.method !== "GET" && !options?.ignoreMethod) return false;
    return Boolean(await access(locate(name, request).key, DELETE));
  },
});

export default () => ({ default: cache(null), open: async (/** @type {unknown} */ name) => cache(`${name}`) });
