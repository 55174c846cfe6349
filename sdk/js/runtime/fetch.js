// `fetch`. A request is an operation, and its response's body a stream.
import { host } from "orama:native";
import { asBytes, isStream, takeContent } from "./body.js";
import { decode, encode } from "./bytes.js";
import { console } from "./console.js";
import { acceptsGzip, gunzipped, isGzip } from "./gzip-body.js";
import { Operation, inObject } from "./operations.js";
import { ReadableStream } from "./streams/readable.js";
import { Request, signalOf } from "./request.js";
import { fetchedResponse, webSockets } from "./response.js";
import { Upload } from "./upload.js";

/** Headers that are not forwarded, because a proxied request inherits them from the incoming connection. */
const DROPPED_HEADERS = ["host", "content-length", "connection", "transfer-encoding", "accept-encoding"];
const WITHOUT_BODY = [204, 205, 304];
/** The largest request body that the host takes in one piece, and can send again after a redirect. */
const BUFFERED_MAX_BYTES = 8 * 1024 * 1024;
/** A body is read ahead by this much, so that a small body frees its descriptor even if it is never read. */
const READ_AHEAD = { highWaterMark: 65536, size: (chunk) => chunk.length + 128 };

const failure = (message) => new TypeError(`fetch failed: ${message}`);

export async function fetch(input, init) {
  const request = new Request(input, init);
  const { method, redirect } = request;
  if (!["follow", "manual", "error"].includes(redirect))
    throw new TypeError(`redirect must be "follow", "manual" or "error", not "${redirect}"`);
  const signal = signalOf(request);
  signal?.throwIfAborted();
  const url = request.url.split("#")[0];
  if (url.startsWith("data:")) return dataResponse(url, method);
  let body = takeContent(request) ?? "";
  // A character of a string takes up to three bytes.
  if (isStream(body) || body.length > BUFFERED_MAX_BYTES / 3) body = await bufferedIfSmall(asBytes(body), signal);
  signal?.throwIfAborted();
  const headers = [...request.headers].filter(([name]) => !DROPPED_HEADERS.includes(name));
  if (method === "GET" && request.headers.get("upgrade")?.toLowerCase() === "websocket") {
    if (webSockets) return webSockets.fetch(url, headers, signal);
    console.warn("fetch ignores `Upgrade: websocket`: set `build.engine` to `extended` in function.yaml");
  }
  // A script may read the body, so of its own or its client's encodings, only gzip is asked for.
  headers.push(["accept-encoding", acceptsGzip(request) && !request.headers.has("range") ? "gzip" : "identity"]);
  // Only a client can get a body compressed, and an object has none.
  if (!inObject && (method !== "HEAD" || acceptsGzip(request))) headers.push(["proxy-keep-gzip", "1"]);
  const head = { method, url, headers, redirect };
  if (body instanceof Upload)
    return streamed(start({ ...head, stream: true, length: body.length }, ""), method, signal, body);
  // Not awaited, so that the request's body is freed now that the host has a copy.
  return streamed(start(head, body), method, signal);
}

/**
 * Returns the body as bytes, or as an upload if it has to be streamed.
 * @param {Uint8Array | ReadableStream} content
 * @param {AbortSignal} [signal]
 */
async function bufferedIfSmall(content, signal) {
  if (content instanceof Uint8Array && content.length <= BUFFERED_MAX_BYTES) return content;
  const upload = new Upload(content);
  // The client may wait for the response before it sends more.
  if (upload.waitsForClient) return upload;
  const bytes = await upload.buffer(BUFFERED_MAX_BYTES);
  if (signal?.aborted) upload.cancel(signal.reason);
  return bytes ?? upload;
}

const start = (head, body) => new Operation(host.fetch_start(JSON.stringify(head), body));

function responseOf(head, content) {
  const { url, status, headers, status_text: statusText, redirected } = head;
  return fetchedResponse(url, status, headers, content, { statusText, redirected });
}

/** @param {Upload} [upload] The request's body, which is sent while the response is awaited and read. */
async function streamed(operation, method, signal, upload) {
  let controller;
  /** @type {{ reason: unknown } | undefined} Set if the signal aborts, or the request's body fails. */
  let stopped;
  const close = (reason) => {
    operation.cancel();
    upload?.cancel(reason);
    signal?.removeEventListener("abort", abort);
  };
  const stop = (reason) => {
    stopped = { reason };
    close(reason);
    controller?.error(reason);
  };
  const abort = () => stop(signal.reason);
  const next = async () => {
    let frame;
    try {
      frame = await operation.next();
    } catch (error) {
      close();
      throw failure(/** @type {Error} */ (error).message);
    }
    if (stopped) throw stopped.reason;
    return frame;
  };
  signal?.addEventListener("abort", abort);
  upload?.sendTo(operation).catch(stop);

  const head = JSON.parse(decode((await next()).data));
  if (stopped) throw stopped.reason;
  if (method === "HEAD" || WITHOUT_BODY.includes(head.status)) {
    close();
    return responseOf(head, null);
  }
  let isCancelled = false;
  const source = {
    start: (streamController) => void (controller = streamController),
    async pull() {
      const frame = await next();
      if (isCancelled) return;
      if (frame) return controller.enqueue(frame.data);
      close();
      controller.close();
    },
    cancel() {
      isCancelled = true;
      close();
    },
  };
  const body = new ReadableStream(source, READ_AHEAD);
  inObject?.trackBody(operation.descriptor, body, stop, upload);
  if (!isGzip(head)) return responseOf(head, body);
  const { "Content-Encoding": _, "Content-Length": length, ...headers } = head.headers;
  return responseOf({ ...head, headers }, gunzipped(body, head.status, length && Number(length[0])));
}

/** Decodes a `data:` URL, which is ASCII after parsing. */
function dataResponse(url, method) {
  const [, type, base64, escaped] = /^data: *([^,]*?) *(; *base64 *)?,(.*)$/is.exec(url) ?? [];
  if (escaped === undefined) throw failure("a data: URL needs a comma");
  const text = escaped.replace(/%([\da-f]{2})/gi, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
  let bytes;
  try {
    if (base64) bytes = Uint8Array.fromBase64(text);
    else bytes = text === escaped ? encode(text) : Uint8Array.from(text, (char) => char.charCodeAt(0));
  } catch {
    throw failure("the data: URL is not valid base64");
  }
  const mime = type[0] === ";" ? `text/plain${type}` : type.includes("/") ? type : "text/plain;charset=US-ASCII";
  const head = { url, status: 200, status_text: "OK", redirected: false, headers: { "content-type": [mime] } };
  return responseOf(head, method === "HEAD" ? null : bytes);
}
