// Loads the script, and calls its handlers. ../engine/main.c calls this file's exports.
import { host, system } from "orama:native";
import "./globals.js";
import { consume, eachChunk, isUnfinished, takeContent } from "./body.js";
import { decode, encode } from "./bytes.js";
import { openLog } from "./console.js";
import { inspect } from "./inspect.js";
import { leaveTopLevel, reset, runUntil, settle, waitUntil } from "./loop.js";
import { env, secret } from "./orama.js";
import { Failure, jsonOrBytes } from "./platform.js";
import { incomingRequest } from "./request.js";
import { Response, headersAsJson } from "./response.js";
import { Socket, socketClient, textOrBytes } from "./sockets.js";

export { rejected } from "./loop.js";

const [STDOUT, STDERR] = [1, 2];
/** Return values of `get_trigger`. */
const [WEBSOCKET, TOPIC, SCHEDULE] = [1, 2, 3];
/** Flags in the return value of `load`. */
const [READS_REQUEST, SERVES_SOCKETS] = [1, 2];
/** Return values of `open` and `frame`: keep or close the WebSocket. */
const [GO_ON, END] = [0, 1];
const HANDLERS = ["fetch", "message", "open", "frame", "close"];
/** A failed invocation reports only the last 2 KiB of stderr, so errors are truncated to fit. */
const [LINE_MAX, LINES_MAX, ERROR_MAX] = [600, 24, 1800];

/** The script's default export, and the handlers found on it. */
let script;
const handlers = {};
/** The connection, if this instance serves a persistent WebSocket. */
let socket;

// The `env` and `ctx` arguments of a handler, as in Cloudflare Workers.
const environment = new Proxy(
  {},
  { get: (_, name) => (typeof name === "string" ? (env(name) ?? secret(name)) : undefined) },
);
const context = Object.freeze({ waitUntil, passThroughOnException() {} });

function report(error) {
  // QuickJS throws null when it cannot allocate an error.
  if (error === null) return "out of memory, or null was thrown";
  const lines = (error instanceof Error ? inspect(error) : `Uncaught ${inspect(error)}`).split("\n");
  // Cuts a long message in the middle, to keep the stack trace.
  if (lines.length > LINES_MAX) lines.splice(LINES_MAX / 2, lines.length - LINES_MAX, "...");
  return lines
    .map((line) => line.slice(0, LINE_MAX))
    .join("\n")
    .slice(0, ERROR_MAX);
}

function fail(error) {
  // For an expected failure, the exit code is the HTTP status and the last line of stderr is the message.
  const isExpected = error instanceof Failure;
  system.write(STDERR, isExpected ? error.message.replaceAll("\n", " ") : report(error));
  system.exit(isExpected ? error.status | 0 : 1);
}

/** QuickJS creates built-in functions on first use. This warm-up request puts the common ones into the snapshot. */
async function rehearse() {
  const head = {
    method: "POST",
    host: "host",
    path: "/path",
    query: "a=b",
    headers: { "Content-Type": ["text/plain"] },
  };
  const request = incomingRequest(encode(JSON.stringify(head)), encode("{}"));
  const response = Response.json([
    await request.json(),
    new URL(request.url).searchParams.get("a"),
    request.headers.get("content-type"),
  ]);
  const headers = headersAsJson(response, request);
  return [response instanceof Response, isUnfinished(response), headers, await response.text()];
}

export function load() {
  try {
    settle(rehearse());
    script = settle(import("script")).default;
    // A router may be a Proxy that returns a function for any name, so check with `in`.
    for (const name of HANDLERS)
      if (name in Object(script) && typeof script[name] === "function") handlers[name] = script[name];
    if (typeof script !== "function" && !handlers.fetch && !handlers.message && !handlers.frame) {
      throw new TypeError(
        "the default export must be a function, or an object with a handler `fetch`, `message` or `frame`",
      );
    }
  } catch (error) {
    fail(error);
  }
  leaveTopLevel();
  openLog();
  return (handlers.fetch ? READS_REQUEST : 0) | (handlers.frame ? SERVES_SOCKETS : 0);
}

export function call(input) {
  try {
    const trigger = host.get_trigger();
    const isEvent = trigger === TOPIC || trigger === SCHEDULE;
    if (isEvent && handlers.message) output(handlers.message.call(script, eventOf(input), environment, context));
    else if (trigger === WEBSOCKET && handlers.frame)
      output(handlers.frame.call(script, new Socket(socketClient()), textOrBytes(input)));
    else if (!isEvent && handlers.fetch) serve(input);
    else if (typeof script === "function") output(script(jsonOf(input), environment, context));
    else throw new TypeError(`the script has no handler \`${isEvent ? "message" : "fetch"}\``);
  } catch (error) {
    fail(error);
  }
}

function jsonOf(input) {
  try {
    return input.length > 0 ? JSON.parse(decode(input)) : {};
  } catch (error) {
    throw error instanceof SyntaxError ? new Failure(400, `the input is not JSON: ${error.message}`) : error;
  }
}

function eventOf(input) {
  const { event_id, topic, data, data_base64, namespace, trigger_depth, timestamp, sender } = jsonOf(input);
  return {
    id: event_id,
    topic,
    data: data_base64 ? Uint8Array.fromBase64(data_base64) : data,
    namespace,
    depth: trigger_depth,
    timestamp,
    sender,
  };
}

function output(answer) {
  const value = settle(answer);
  if (value instanceof Response)
    throw new TypeError(
      "only the handler `fetch` can answer a Response: write `export default { fetch(request) { … } }`",
    );
  system.write(STDOUT, jsonOrBytes(value));
}

function accepted(answer) {
  if (!answer) throw new Error("the Response cannot be sent; the log has the reason");
}

const respond = (request, response, body) =>
  accepted(host.set_http_response(response.status, headersAsJson(response, request), body));

/** Streams a response: sends the status and headers immediately, then each chunk as it is written. */
function stream(request, response) {
  const send = (chunk) => accepted(host.stream_http_response(chunk));
  respond(request, response, "");
  send("");
  return eachChunk(takeContent(response), send);
}

function serve(input) {
  const head = host.get_http_request();
  const request = incomingRequest(head, input);
  const response = runUntil(handlers.fetch.call(script, request, environment, context));
  if (!(response instanceof Response))
    throw new TypeError(`the handler \`fetch\` must answer a Response, not ${inspect(response)}`);
  // Timers are dropped only after this, because they may still write to the body.
  const body = settle(head && isUnfinished(response) ? stream(request, response) : consume(response));
  if (head) {
    if (body !== undefined) respond(request, response, body);
  } else if (response.status >= 400) {
    // Invoked by another function or asynchronously: there is no HTTP response, only output or failure.
    throw new Error(
      `the handler has answered the status ${response.status}: ${typeof body === "string" ? body : decode(body)}`,
    );
  } else {
    system.write(STDOUT, body);
  }
}

/** Calls a WebSocket handler. Returns whether it succeeded. */
function tell(name, ...args) {
  try {
    const value = settle(handlers[name]?.call(script, socket, ...args));
    if (name === "frame" && value !== undefined) settle(socket.send(value));
    return true;
  } catch (error) {
    host.log_error(report(error));
    reset();
    return false;
  }
}

export function open(hello) {
  const { client_id, protocol } = jsonOf(hello);
  socket = new Socket(client_id, protocol);
  return tell("open") && !socket.closed ? GO_ON : END;
}

export function frame(data) {
  tell("frame", textOrBytes(data));
  return socket.closed ? END : GO_ON;
}

export function close(reason) {
  tell("close", decode(reason));
}
