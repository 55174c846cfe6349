// The HTTP side of an invocation: passes the request to `fetch`, sends the response, and notices a disconnect.
import { host, system } from "orama:native";
import { asBytes, consume, isUnfinished, setContent, takeContent, takeText } from "./body.js";
import { bytesOf, decode, encode, isBinary } from "./bytes.js";
import { isWrangler } from "./declared.js";
import { abort } from "./events.js";
import { acceptsGzip, compressedOf } from "./gzip-body.js";
import { inspect } from "./inspect.js";
import { endIfIdle, interrupt, isIdle, outlivesResponse, runUntil, settle, waitUntil } from "./loop.js";
import { Operation, close, onEnd } from "./operations.js";
import { withReason } from "./platform.js";
import { incomingRequest } from "./request.js";
import { listsOf } from "./headers.js";
import { Response, headersAsJson, webSockets } from "./response.js";
import { stateOf } from "./streams/readable.js";

const STDOUT = 1;
/** The result of `get_trigger` for a client, as opposed to a function that calls a service. */
const HTTP = 0;
const resolved = Promise.resolve();
/** `stream_http_response` takes this much without blocking once `http_writable_start` has found room. */
const CHUNK_BYTES = 32 * 1024;
/** The host takes a larger body only as a stream. A character has up to three bytes. */
const WHOLE_MAX_BYTES = 10 * 1024 * 1024;
const WHOLE_MAX_CHARACTERS = 3 * 1024 * 1024;

/** The state of the invocation: its request, the reader of a streaming response, and what is known of the client. */
let request, reader, isWatching, watcher, disconnect;
/** @type {boolean | undefined} Whether the invocation has responded with a WebSocket. */
export let servesSocket;

export function forgetRequest() {
  request = reader = isWatching = watcher = disconnect = servesSocket = undefined;
  webSockets?.forget();
}

/** Closes the operation of `watchClient`. The host discards an instance that leaves one open. */
export function stopWatching() {
  if (watcher) close(watcher);
  watcher = undefined;
}

/** Whether the error only says that the client has disconnected. */
export const isDisconnect = (error) => disconnect !== undefined && error === disconnect;

/** Starts listening for a client disconnect. Called lazily, so invocations that never wait skip the cost. */
export function watchClient() {
  if (isWatching) return;
  watcher = host.http_disconnect_start();
  isWatching = true;
  if (watcher) onEnd(watcher, disconnected, false);
}

function disconnected() {
  stopWatching();
  resolved.then(() => {
    disconnect = new DOMException("The client has disconnected", "AbortError");
    // Until its stream begins, the handler may be between two writes.
    if (reader) interrupt(disconnect);
    if (request) abort(request.signal, disconnect);
    // If the abort has already errored the stream, `cancel` rejects with the disconnect error. Ignore that.
    if (reader) waitUntil(reader.cancel(disconnect).catch((error) => isDisconnect(error) || Promise.reject(error)));
  });
}

/** Delivers the result and ends the invocation. Background work finishes afterwards. */
export function finish(value, deliver) {
  const result = runUntil(value);
  if (!outlivesResponse()) return deliver(settle(result));
  deliver(result);
  host.finish_response(1);
  settle();
}

const notSent = () => withReason("the Response cannot be sent");

function respond(response, body, start) {
  if (!host.set_http_response(response.status, headersAsJson(response, request, start), body)) throw notSent();
}

/** Sends a complete body. @param {Response} response @param {string | Uint8Array} body */
function respondWhole(response, body) {
  if (body.length <= WHOLE_MAX_CHARACTERS) return respond(response, body, body);
  const bytes = asBytes(body);
  if (bytes.length <= WHOLE_MAX_BYTES) return respond(response, bytes, body);
  listsOf(response.headers)["content-length"] = [`${bytes.length}`];
  respond(response, "", body);
  if (request.method !== "HEAD") send(bytes);
}

function send(chunk) {
  if (!host.stream_http_response(chunk)) throw notSent();
}

/**
 * Cloudflare ignores the `Content-Length` of a stream, so Workers that transform a fetched body leave a stale value.
 * @param {Response} response
 */
function correctLength(response) {
  const [lists, { length }] = [listsOf(response.headers), stateOf(response.body)];
  if (length !== undefined) lists["content-length"] = [`${length}`];
  else delete lists["content-length"];
}

/** Sends a fetched body as it arrived, if the client can decompress it. @param {Response} response */
function keepCompressed(response) {
  const compressed = compressedOf(response.body);
  if (compressed?.status !== response.status || response.headers.has("content-encoding")) return;
  // A range counts the compressed bytes.
  if (host.get_trigger() !== HTTP || !(acceptsGzip(request) || response.status === 206)) return;
  setContent(response, compressed.stream);
  const lists = listsOf(response.headers);
  lists["content-encoding"] = ["gzip"];
  if (!/accept-encoding/i.test(lists.vary)) lists.vary = [...(lists.vary ?? []), "Accept-Encoding"];
}

/** Sends each chunk as it is written. Waits for a slow client in the event loop, so that timers and operations continue. */
async function stream(response) {
  keepCompressed(response);
  if (isWrangler) correctLength(response);
  reader = takeContent(response).getReader();
  if (disconnect) return waitUntil(reader.cancel(disconnect));
  // Flush the headers with an empty chunk. With `Content-Encoding`, wait for real data to see if it is compressed.
  let read = { done: false, value: new Uint8Array() };
  if (request.method !== "HEAD" && response.headers.has("content-encoding"))
    while (read.value?.length === 0) read = await reader.read();
  respond(response, "", isBinary(read.value) ? bytesOf(read.value) : "");
  for (; !read.done; read = await reader.read()) {
    if (!isBinary(read.value)) throw new TypeError("Received non-Uint8Array chunk");
    const chunk = bytesOf(read.value);
    let at = 0;
    do {
      const descriptor = host.http_writable_start();
      if (descriptor) await new Operation(descriptor).next();
      send(chunk.subarray(at, (at += CHUNK_BYTES)));
    } while (at < chunk.length);
    if (request.method === "HEAD") return waitUntil(reader.cancel("a response to HEAD has no body"));
  }
  reader = undefined;
}

/**
 * @param {(request: any) => unknown} handler
 * @param {unknown} head The request's head, from the host or a service binding.
 */
export function serve(input, handler, head) {
  request = incomingRequest(head, input);
  const response = runUntil(handler(request));
  if (!(response instanceof Response))
    throw new TypeError(`the handler \`fetch\` must answer a Response, not ${inspect(response)}`);
  const text = takeText(response);
  if (head && text !== undefined && text.length <= WHOLE_MAX_CHARACTERS && endIfIdle()) respond(response, text, text);
  else if (webSockets && response.webSocket) upgrade(webSockets, response);
  else finishResponse(head, response, text);
}

/**
 * Gives the response's socket to the client, and serves the other end until it closes.
 * @param {import("./response.js").WebSocketHooks} hooks
 * @param {Response} response
 */
function upgrade(hooks, response) {
  const closed = hooks.respond(response.webSocket, headersAsJson(response, request, ""), request);
  // From now on, a disconnect is the socket's `close` event.
  stopWatching();
  isWatching = servesSocket = true;
  runUntil(closed, isIdle);
  finish(undefined, () => {});
}

function finishResponse(head, response, text) {
  // Timers are dropped only after this, because they may still write to the body.
  finish(text ?? (head && isUnfinished(response) ? stream(response) : consume(response)), (body) => {
    if (head) {
      if (body !== undefined) respondWhole(response, body);
    } else if (response.status >= 400) {
      // Invoked by another function or asynchronously: there is no HTTP response, only output or failure.
      throw new Error(
        `the handler has answered the status ${response.status}: ${typeof body === "string" ? body : decode(body)}`,
      );
    } else {
      system.write(STDOUT, body);
    }
  });
}

/** QuickJS creates built-in functions on first use. This warm-up request puts the common ones into the snapshot. */
export async function warmUp() {
  const head = {
    method: "POST",
    host: "host",
    path: "/path",
    query: "a=b",
    headers: { "Content-Type": ["text/plain"] },
  };
  const sample = incomingRequest(encode(JSON.stringify(head)), encode("{}"));
  const response = Response.json([
    await sample.json(),
    new URL(sample.url).searchParams.get("a"),
    sample.headers.get("content-type"),
  ]);
  const headers = headersAsJson(response, sample, "");
  return [response instanceof Response, isUnfinished(response), headers, await response.text()];
}
