// `fetch`. With `compatibility: workers`, a request is an operation and its body a stream. Otherwise the host
// buffers the whole response, and no JavaScript runs in the meantime.
import { host } from "orama:native";
import { consume } from "./body.js";
import { concat, decode, encode } from "./bytes.js";
import { afterDueTimers, isWorkers } from "./loop.js";
import { Operation } from "./operations.js";
import { ReadableStream } from "./streams/readable.js";
import { Request, signalOf } from "./request.js";
import { fetchedResponse } from "./response.js";

/** Headers that are not forwarded, because a proxied request inherits them from the incoming connection. */
const DROPPED_HEADERS = ["host", "content-length", "connection", "transfer-encoding", "accept-encoding"];
const WITHOUT_BODY = [204, 205, 304];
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
  let body = consume(request);
  if (typeof body === "object" && "then" in body) body = await body;
  signal?.throwIfAborted();
  const headers = [...request.headers].filter(([name]) => !DROPPED_HEADERS.includes(name));
  const head = { method, url, headers, redirect };
  // Not awaited, so that the request's body is freed now that the host has a copy.
  if (isWorkers()) return streamed(start(head, body), method, signal);

  // The result is created before the `await`, so that an error's stack trace includes the caller.
  const result = redirect === "follow" ? buffered(head, body) : collected(start(head, body), method);
  await afterDueTimers();
  signal?.throwIfAborted();
  if (result instanceof Error) throw result;
  return result;
}

const start = (head, body) => new Operation(host.fetch_start(JSON.stringify(head), body));

function responseOf(head, content) {
  const { url, status, headers, status_text: statusText, redirected } = head;
  return fetchedResponse(url, status, headers, content, { statusText, redirected });
}

/** Returns the response or an error. */
function buffered({ method, url, headers }, body) {
  const bytes = host.http_fetch(method, url, JSON.stringify(Object.fromEntries(headers)), body);
  const response = bytes ? JSON.parse(decode(bytes)) : { error: "there is no memory for the response" };
  if (response.error) return failure(response.error);
  const content = response.body_base64 ? Uint8Array.fromBase64(response.body_base64) : response.body;
  return fetchedResponse(url, response.status, response.headers, method === "HEAD" ? null : content);
}

/** Like `buffered`, but reads from an operation. Used when redirects must not be followed, as `http_fetch` does. */
function collected(operation, method) {
  try {
    const head = JSON.parse(decode(operation.nextSync().data));
    const chunks = [];
    for (let frame; (frame = operation.nextSync()); ) chunks.push(frame.data);
    return responseOf(head, method === "HEAD" ? null : concat(chunks));
  } catch (error) {
    operation.cancel();
    return failure(/** @type {Error} */ (error)?.message ?? "there is no memory for the response");
  }
}

async function streamed(operation, method, signal) {
  let controller;
  const close = () => {
    operation.cancel();
    signal?.removeEventListener("abort", abort);
  };
  const abort = () => {
    close();
    controller?.error(signal.reason);
  };
  const next = async () => {
    let frame;
    try {
      frame = await operation.next();
    } catch (error) {
      close();
      throw failure(/** @type {Error} */ (error).message);
    }
    signal?.throwIfAborted();
    return frame;
  };
  signal?.addEventListener("abort", abort);

  const head = JSON.parse(decode((await next()).data));
  signal?.throwIfAborted();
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
  return responseOf(head, new ReadableStream(source, READ_AHEAD));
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
