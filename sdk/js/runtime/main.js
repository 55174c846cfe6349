// Loads the script, and calls its handlers. ../engine/main.c calls what this file exports.
import { host, system } from "orama:native";
import "./globals.js";
import { consume, eachChunk, isUnfinished, takeContent } from "./body.js";
import { decode, encode } from "./bytes.js";
import { openLog } from "./console.js";
import { inspect } from "./inspect.js";
import { leaveTopLevel, reset, settle, valueOf, waitUntil } from "./loop.js";
import { env, secret } from "./orama.js";
import { Failure, jsonOrBytes } from "./platform.js";
import { incomingRequest } from "./request.js";
import { Response, headersAsJson } from "./response.js";
import { Socket, socketClient, textOrBytes } from "./sockets.js";

export { rejected } from "./loop.js";

const [STDOUT, STDERR] = [1, 2];
/** What `get_trigger` answers. */
const [WEBSOCKET, TOPIC, SCHEDULE] = [1, 2, 3];
/** The bits of what `load` answers. */
const [READS_REQUEST, SERVES_SOCKETS] = [1, 2];
/** What a handler of a WebSocket answers. */
const [GO_ON, END] = [0, 1];
const HANDLERS = ["fetch", "message", "open", "frame", "close"];
/** A failed call shows the last 2 KiB of its error, so the error is no longer than that. */
const [LINE_MAX, LINES_MAX, ERROR_MAX] = [600, 24, 1800];

/** The default export of the script, and those of its members that are handlers. */
let script;
const handlers = {};
/** The client of an instance that serves a WebSocket. */
let socket;

// The second and third argument of a handler, as Workers have them.
const environment = new Proxy({}, { get: (_, name) => (typeof name === "string" ? (env(name) ?? secret(name)) : undefined) });
const context = Object.freeze({ waitUntil, passThroughOnException() {} });

function report(error) {
  // This is what QuickJS throws when it has no memory left for an error.
  if (error === null) return "out of memory, or null was thrown";
  const lines = (error instanceof Error ? inspect(error) : `Uncaught ${inspect(error)}`).split("\n");
  // A long message gives way to the places below it.
  if (lines.length > LINES_MAX) lines.splice(LINES_MAX / 2, lines.length - LINES_MAX, "...");
  return lines.map((line) => line.slice(0, LINE_MAX)).join("\n").slice(0, ERROR_MAX);
}

function fail(error) {
  // The platform takes the exit code of an expected failure for its status, and the last line for its message.
  const isExpected = error instanceof Failure;
  system.write(STDERR, isExpected ? error.message.replaceAll("\n", " ") : report(error));
  system.exit(isExpected ? error.status | 0 : 1);
}

/** QuickJS makes a built-in function when it is first used. Here it makes those of most calls, which would else each do so. */
async function rehearse() {
  const head = { method: "POST", host: "host", path: "/path", query: "a=b", headers: { "Content-Type": ["text/plain"] } };
  const request = incomingRequest(encode(JSON.stringify(head)), encode("{}"));
  const response = Response.json([await request.json(), new URL(request.url).searchParams.get("a"), request.headers.get("content-type")]);
  return [response instanceof Response, isUnfinished(response), headersAsJson(response), await response.text()];
}

export function load() {
  try {
    settle(rehearse());
    script = settle(import("script")).default;
    // A router may answer any name that it is asked for, so `in` decides.
    for (const name of HANDLERS) if (name in Object(script) && typeof script[name] === "function") handlers[name] = script[name];
    if (typeof script !== "function" && !handlers.fetch && !handlers.message && !handlers.frame) {
      throw new TypeError("the default export must be a function, or an object with a handler `fetch`, `message` or `frame`");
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
    else if (trigger === WEBSOCKET && handlers.frame) output(handlers.frame.call(script, new Socket(socketClient()), textOrBytes(input)));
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
  const { event_id, topic, data, data_base64, namespace, trigger_depth, timestamp } = jsonOf(input);
  return { id: event_id, topic, data: data_base64 ? Uint8Array.fromBase64(data_base64) : data, namespace, depth: trigger_depth, timestamp };
}

function output(answer) {
  const value = settle(answer);
  if (value instanceof Response) throw new TypeError("only the handler `fetch` can answer a Response: write `export default { fetch(request) { … } }`");
  system.write(STDOUT, jsonOrBytes(value));
}

function accepted(answer) {
  if (!answer) throw new Error("the Response cannot be sent; the log has the reason");
}

const respond = (response, body) => accepted(host.set_http_response(response.status, headersAsJson(response), body));

/** Sends status and headers at once, and each chunk when it is written. */
function stream(response) {
  const send = (chunk) => accepted(host.stream_http_response(chunk));
  respond(response, "");
  send("");
  return eachChunk(takeContent(response), send);
}

function serve(input) {
  const head = host.get_http_request();
  const response = valueOf(handlers.fetch.call(script, incomingRequest(head, input), environment, context));
  if (!(response instanceof Response)) throw new TypeError(`the handler \`fetch\` must answer a Response, not ${inspect(response)}`);
  // Only now are timers dropped, as those of the handler may still write the body.
  const body = settle(head && isUnfinished(response) ? stream(response) : consume(response));
  if (head) {
    if (body !== undefined) respond(response, body);
  } else if (response.status >= 400) {
    // Another function has called, or nobody waits: there is only output or failure.
    throw new Error(`the handler has answered the status ${response.status}: ${typeof body === "string" ? body : decode(body)}`);
  } else {
    system.write(STDOUT, body);
  }
}

/** Calls a handler of the instance's client. Returns whether it has succeeded. */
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
