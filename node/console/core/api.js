// The client of the public API.
import { credential, events, operatorName, signOut } from "./session.js";

/** How long the node may take for a trivial request. */
const TIMEOUT_MILLIS = 5000;

/** An error response, or `UNREACHABLE` if there was no response. */
export class ApiError extends Error {
  /** @param {number} status @param {{ error?: string | Partial<Schemas["ErrorEnvelope"]["error"]> }} body */
  constructor(status, body) {
    const error = typeof body.error === "string" ? { message: body.error } : body.error;
    super(error?.message ?? `The node responded with status ${status}.`);
    this.status = status;
    /** @type {string} */
    this.code = error?.code ?? (status ? "" : "UNREACHABLE");
    this.body = body;
  }
}

/** Like `JSON.parse`, but an integer beyond 2^53 becomes a `bigint`. @param {string} text */
export function parseJson(text) {
  /** @param {string} _ @param {unknown} value @param {{ source?: string }} [context] */
  const exact = (_, value, { source = "" } = {}) =>
    /^-?\d{16,}$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value;
  return JSON.parse(text, /\d{16}/.test(text) ? exact : undefined);
}

/** Like `JSON.stringify`, but a `bigint` becomes a number. @param {unknown} value @param {number} [indent] */
export const toJson = (value, indent) =>
  JSON.stringify(value, (_, item) => (typeof item === "bigint" ? JSON.rawJSON(String(item)) : item), indent);

/**
 * Fills the `{captures}` of a path, and appends the other parameters as a query.
 * @param {string} path @param {Query} params
 */
export function url(path, params = {}) {
  const isQuery = (/** @type {[string, unknown]} */ [name, value]) =>
    (value ?? "") !== "" && !path.includes(`{${name}}`);
  const pairs = Object.entries(params).filter(isQuery);
  const query = String(new URLSearchParams(pairs.map(([name, value]) => [name, String(value)])));
  return path.replace(/\{(\w+)\}/g, (_, name) => encodeURIComponent(String(params[name]))) + (query && `?${query}`);
}

/** @param {number} millis */
export const sleep = (millis) => new Promise((done) => setTimeout(done, millis));

/** @type {Promise<void> | undefined} */
let outage;

/** Announces an outage, and resolves when the node is healthy again. */
function recovery() {
  return (outage ??= (async () => {
    events.dispatchEvent(new CustomEvent("connection", { detail: false }));
    do await sleep(1000);
    while (!(await fetch("/v1/health", { signal: AbortSignal.timeout(TIMEOUT_MILLIS) }).catch(() => undefined))?.ok);
    outage = undefined;
    events.dispatchEvent(new CustomEvent("connection", { detail: true }));
  })());
}

/**
 * Pings the node, so that even an idle page detects a revoked credential, or a node that is down or hangs.
 * @param {AbortSignal} signal
 */
export async function heartbeat(signal) {
  const timer = setTimeout(recovery, TIMEOUT_MILLIS);
  const api = client(signal, credential("key") ? "key" : "admin");
  await api.get("/v1/auth/whoami").catch(() => {});
  clearTimeout(timer);
}

/**
 * Creates an API client. Reads are cancelled by the signal, and retried after an outage. Writes are never cancelled or
 * retried, so that they run at most once and their result is reported.
 * @param {AbortSignal} signal @param {import("./session.js").Kind} [credentialKind] @returns {Api}
 */
export function client(signal, credentialKind) {
  /** @type {Api["send"]} */
  async function send(method, path, options = {}) {
    const kind = credentialKind ?? (path.startsWith("/v1/admin/") ? "admin" : "key");
    const secret = credential(kind);
    const isRead = method === "GET" || path === "/v1/rqlite/query" || path === "/v1/rqlite/history/query";
    const headers = { ...options.headers, ...(secret && { authorization: `Bearer ${secret}` }) };
    const request = new Request(url(path, options.params), {
      method,
      headers,
      body: options.body,
      signal: isRead ? signal : null,
    });
    const response = await fetch(request).catch(() => undefined);
    if (!response) {
      if (isRead) signal.throwIfAborted();
      const recovered = recovery();
      if (isRead) return recovered.then(() => send(method, path, options));
      throw new ApiError(0, {
        error: "The node did not respond. Check whether the request took effect before you repeat it.",
      });
    }
    if (response.ok || options.anyStatus) return response;
    if (response.status === 401 && secret && secret === credential(kind)) {
      const revocable = kind === "key" ? "API key" : operatorName() && "operator's token";
      const reason = revocable ? `${revocable} was revoked or has expired` : "admin token has changed";
      signOut([kind], `The ${reason}. Sign in again.`);
    }
    throw new ApiError(response.status, await response.json().catch(() => ({})));
  }

  const call =
    (/** @type {string} */ method) =>
    /** @param {Parameters<Api["send"]>[1]} path @param {object} [params] @param {unknown} [json] */
    async (path, params, json) => {
      const body = json === undefined ? {} : { body: toJson(json), headers: { "content-type": "application/json" } };
      return parseJson(await (await send(method, path, { params: { ...params }, ...body })).text());
    };

  /** @type {Api["socket"]} */
  function socket(path, params) {
    const webSocket = new WebSocket(
      location.origin.replace("http", "ws") + url(path, { ...params, api_key: credential("key") }),
    );
    signal.addEventListener("abort", () => webSocket.close());
    return webSocket;
  }

  return {
    get: call("GET"),
    post: call("POST"),
    put: call("PUT"),
    patch: call("PATCH"),
    delete: call("DELETE"),
    send,
    socket,
  };
}
