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

let isDown = false;

/** Announces an outage, and its end. */
async function watchOutage() {
  if (isDown) return;
  isDown = true;
  events.dispatchEvent(new CustomEvent("connection", { detail: false }));
  do await sleep(1000);
  while (!(await fetch("/v1/version", { signal: AbortSignal.timeout(TIMEOUT_MILLIS) }).catch(() => undefined))?.ok);
  isDown = false;
  events.dispatchEvent(new CustomEvent("connection", { detail: true }));
}

/**
 * Pings the node, so that even an idle page detects a revoked credential, or a node that is down or hangs.
 * @param {AbortSignal} signal
 */
export async function heartbeat(signal) {
  const timer = setTimeout(watchOutage, TIMEOUT_MILLIS);
  const api = client(signal, credential("key") ? "key" : "admin");
  await api.get("/v1/auth/whoami").catch(() => {});
  clearTimeout(timer);
}

/**
 * Like `fetch`, which cannot report the progress of an upload.
 * @param {Request} request @param {FormData} body @param {(fraction: number) => void} onProgress
 * @returns {Promise<Response>}
 */
const upload = (request, body, onProgress) =>
  new Promise((resolve, reject) => {
    const transfer = new XMLHttpRequest();
    transfer.open(request.method, request.url);
    for (const [name, value] of request.headers) transfer.setRequestHeader(name, value);
    transfer.upload.onprogress = ({ loaded, total }) => onProgress(loaded / total);
    transfer.onload = () => resolve(new Response(transfer.response, { status: transfer.status }));
    transfer.onerror = transfer.onabort = reject;
    request.signal.addEventListener("abort", () => transfer.abort());
    transfer.send(body);
  });

/**
 * Announces the warnings in the response to a write, so that no page has to.
 * @param {Partial<Pick<Schemas["RollbackResponse"], "warnings" | "late_nodes">> & { unconfirmed_nodes?: string[] }} body
 */
function announce({ warnings = [], late_nodes = [], unconfirmed_nodes = [] }) {
  const late = late_nodes.map(({ name, reason }) => `The node ${name} is not ready: ${reason}`);
  const isUnexplained = unconfirmed_nodes.length > 0 && !warnings.length;
  const unconfirmed = isUnexplained
    ? [`These nodes may not have the change yet: ${unconfirmed_nodes.join(", ")}.`]
    : [];
  for (const detail of [...warnings, ...late, ...unconfirmed])
    events.dispatchEvent(new CustomEvent("warning", { detail }));
}

/**
 * Creates an API client. After the signal, it cancels reads and uploads and starts no request. Other writes finish, so
 * that their result is reported. No request is retried.
 * @param {AbortSignal} signal @param {import("./session.js").Kind} [credentialKind] @returns {Api}
 */
export function client(signal, credentialKind) {
  /** @type {Api["send"]} */
  async function send(method, path, { params, body, onProgress, ...options } = {}) {
    signal.throwIfAborted();
    const kind = credentialKind ?? (path.startsWith("/v1/admin/") ? "admin" : "key");
    const secret = credential(kind);
    const isRead = method === "GET" || /^\/v1\/rqlite\/(query|history\/(query|preview))$/.test(path);
    const headers = { ...options.headers, ...(secret && { authorization: `Bearer ${secret}` }) };
    const request = new Request(url(path, params), { method, headers, signal: isRead || onProgress ? signal : null });
    const sent = onProgress && body instanceof FormData ? upload(request, body, onProgress) : fetch(request, { body });
    const response = await sent.catch(() => undefined);
    request.signal.throwIfAborted();
    if (secret !== credential(kind)) throw new DOMException("The session has ended.", "AbortError");
    if (response?.ok) return response;
    const error = await response?.json().catch(() => undefined);
    // A proxy responds in place of a node that it cannot reach.
    if (!response || (!error && response.status >= 502)) {
      watchOutage();
      const advice = isRead ? "" : " Check whether the request took effect before you repeat it.";
      throw new ApiError(0, { error: `The node did not respond.${advice}` });
    }
    if (response.status === 401 && secret) {
      const revocable = kind === "key" ? "API key" : operatorName() && "operator's token";
      const reason = revocable ? `${revocable} was revoked or has expired` : "admin token has changed";
      signOut([kind], `The ${reason}. Sign in again.`);
    }
    throw new ApiError(response.status, error ?? {});
  }

  const call =
    (/** @type {string} */ method) =>
    /** @param {Parameters<Api["send"]>[1]} path @param {object} [params] @param {unknown} [json] */
    async (path, params, json) => {
      const body = json === undefined ? {} : { body: toJson(json), headers: { "content-type": "application/json" } };
      const result = parseJson(await (await send(method, path, { params: { ...params }, ...body })).text());
      if (method !== "GET") announce(result);
      return result;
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
    until: (other) => client(AbortSignal.any([signal, other]), credentialKind),
  };
}
