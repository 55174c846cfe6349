// `stub.fetch`. As on Cloudflare, it follows a redirect by sending the new request to the same object.
import { isStream, takeContent } from "../../body.js";
import { listsOf } from "../../headers.js";
import { Request, signalOf } from "../../request.js";
import { fetchedResponse } from "../../response.js";
import { stateOf } from "../../streams/readable.js";
import { URL } from "../../url.js";
import { isUpgrade, takeSocket } from "../websockets/socket.js";
import { incomingStream, setLength, withBody } from "./bodies.js";

/** @typedef {import("./connection.js").Connection} Connection */

const REDIRECTS = [301, 302, 303, 307, 308];
const REDIRECTS_MAX = 20;
/** A small body frees its descriptor even if it is never read. */
const READ_AHEAD_BYTES = 65536;
/** Cloudflare gives a response without a status text the standard one. These are the common ones. */
const STATUS_TEXTS = {
  101: "Switching Protocols",
  200: "OK",
  201: "Created",
  202: "Accepted",
  204: "No Content",
  206: "Partial Content",
  301: "Moved Permanently",
  302: "Found",
  303: "See Other",
  304: "Not Modified",
  307: "Temporary Redirect",
  308: "Permanent Redirect",
  400: "Bad Request",
  401: "Unauthorized",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  409: "Conflict",
  429: "Too Many Requests",
  500: "Internal Server Error",
  502: "Bad Gateway",
  503: "Service Unavailable",
};

const withoutFragment = (/** @type {string} */ url) => (url.includes("#") ? url.slice(0, url.indexOf("#")) : url);

/**
 * @param {Connection} connection
 * @param {unknown} input
 * @param {unknown} [init]
 */
export async function fetchThrough(connection, input, init) {
  const request = new Request(input, init);
  const headers = listsOf(request.headers);
  const options = { signal: signalOf(request), isUpgrade: isUpgrade(request) };
  let { method, url } = request;
  let content = takeContent(request);
  for (let count = 0; ; count++) {
    url = withoutFragment(url);
    const requestHead = { type: "request", method, url, headers };
    const { head, body, webSocket } = await exchange(connection, requestHead, content, options);
    const { status } = head;
    const location = REDIRECTS.includes(status) && request.redirect !== "manual" && head.headers.location?.[0];
    if (!location) {
      const statusText = head.statusText || (STATUS_TEXTS[status] ?? "");
      return fetchedResponse(url, status, head.headers, body, { statusText, redirected: count > 0, webSocket });
    }

    if (isStream(body)) await body.cancel();
    if (request.redirect === "error") throw new TypeError("fetch failed: unexpected redirect");
    if (count === REDIRECTS_MAX) throw new TypeError("Too many redirects.");
    if (status === 303 ? method !== "HEAD" : status <= 302 && method === "POST") {
      method = "GET";
      content = null;
      delete headers["content-type"];
      delete headers["content-length"];
    } else if (isStream(content)) {
      throw new TypeError("a request with a streamed body cannot follow a redirect that requires it to be sent again");
    }
    url = new URL(location, url).href;
  }
}

/**
 * Sends one request, and returns the head and the body of its response.
 * @param {Connection} connection
 * @param {Record<string, unknown>} requestHead
 * @param {unknown} content
 * @param {{ signal?: AbortSignal, isUpgrade: boolean }} options
 * @returns {Promise<{ head: any, body: any, webSocket?: unknown }>}
 */
async function exchange(connection, requestHead, content, { signal, isUpgrade }) {
  signal?.throwIfAborted();
  const { message, upload } = withBody(requestHead, content);
  const operation = connection.start("fetch", message, upload !== undefined, isUpgrade);
  /** @type {{ reason: unknown } | undefined} Set if the signal aborts, or the request's body fails. */
  let stopped;
  /** @type {import("../../streams/source.js").Source | undefined} */
  let source;

  const close = (/** @type {unknown} */ reason = undefined) => {
    operation.cancel();
    upload?.cancel(reason);
    signal?.removeEventListener("abort", abort);
    // Break the reference cycle, which would keep the stream's chunks until the next garbage collection.
    source = undefined;
  };
  const stop = (/** @type {unknown} */ reason) => {
    stopped = { reason };
    source?.fail(reason);
    close(reason);
  };
  const abort = () => stop(signal?.reason);
  async function next() {
    try {
      const frame = await operation.next();
      if (stopped) throw stopped.reason;
      if (frame) return connection.dataOf(frame);
      close();
    } catch (error) {
      close();
      throw error;
    }
  }
  signal?.addEventListener("abort", abort);
  upload?.sendTo(operation).catch(stop);

  try {
    const frame = await operation.next();
    if (stopped) throw stopped.reason;
    const { head, payload } = connection.replyOf(frame);
    if (head.body !== "stream") {
      const webSocket = head.status === 101 ? takeSocket(operation.descriptor) : null;
      close();
      return { head, body: head.body ? payload.slice() : null, webSocket };
    }
    setLength(head.headers, head.length);
    const ahead = { descriptor: operation.descriptor, bytes: READ_AHEAD_BYTES, stop, upload };
    const stream = incomingStream({ next, cancel: close, length: head.length, ahead });
    source = stateOf(stream);
    return { head, body: stream };
  } catch (error) {
    close();
    throw error;
  }
}
