// Loads the script, and calls its handlers. ../engine/main.c calls this file's exports.
import { host, system } from "orama:native";
import "./globals.js";
import { collect } from "./body.js";
import { bytesOf, decode, isBinary, parseJson, responseJson } from "./bytes.js";
import { openLog } from "./console.js";
import { consumeQueue, crons, entrypoints, objectClasses, runObject } from "./declared.js";
import { deferFailure } from "./environment.js";
import {
  forgetEntrypoint,
  handlersOf,
  setProps,
  uncalledHandlers,
  withholdExports,
  workflowClasses,
} from "./handlers.js";
import { atTopLevel, isReusable, leaveTopLevel, outlivesResponse, reset, runUntil, settle, settleAll } from "./loop.js";
import { inObject } from "./operations.js";
import { Failure } from "./platform.js";
import { report } from "./report.js";
import { streamedBody } from "./request-body.js";
import { Response } from "./response.js";
import {
  finish,
  forgetRequest,
  isDisconnect,
  warmUp,
  serve,
  servesSocket,
  stopWatching,
  watchClient,
} from "./serve.js";
import { Socket, socketClient, textOrBytes } from "./sockets.js";
import { eventOf } from "./topic-event.js";
import { forgetUrl } from "./url.js";
import { runWorkflow } from "./workflow.js";

export { rejected } from "./loop.js";

const [STDOUT, STDERR] = [1, 2];
/** Return values of `get_trigger`. */
const [HTTP, WEBSOCKET, TOPIC, SCHEDULE, FUNCTION, WORKFLOW, QUEUE, OBJECT] = [0, 1, 2, 3, 4, 5, 6, 7];
const SOCKET_OPEN = 8;
const SOCKET_FRAME = 9;
const SOCKET_CLOSE = 10;
/** Flags in the return value of `load`. */
const [READS_REQUEST, SERVES_SOCKETS, SERVES_ENTRYPOINTS] = [1, 2, 4];
const [LACKS_MESSAGE_HANDLER, LACKS_SCHEDULE_HANDLER, LACKS_QUEUE_HANDLER] = [256, 512, 1024];
const UNCALLED_HANDLERS_SHIFT = 16;
/** Return values of `open` and `frame`: keep or close the WebSocket. */
const [KEEP_OPEN, CLOSE] = [0, 1];
/** The exit code of a scheduled invocation that failed after `noRetry()`. */
const NO_RETRY = 1000;

/** @type {ReturnType<typeof handlersOf>} */
let handlers;
/** @type {Record<string, unknown>} */
let scriptExports;
/** The connection, with `ws_persistent` or `ws_events`. */
let socket;
let isRetryable = true;

/**
 * Logs the error of a socket's handler. The host counts it, unless it is expected.
 * @param {string} line
 * @param {unknown} error
 */
function logFailure(line, error) {
  const isExpected = error instanceof Failure && error.status < 500;
  if (isExpected) host.log_error(line);
  else host.log_handler_failure(line);
}

/** @param {string} label @param {unknown} error */
function log(label, error, isUncaught = false) {
  const line = `${label}: ${report(error)}`;
  if (isUncaught && (servesSocket || inObject)) logFailure(line, error);
  else host.log_error(line);
}

/** Reports an error, and returns the exit code. */
function fail(error) {
  // For an expected failure, the exit code is the HTTP status and the last line of stderr is the message.
  const isExpected = error instanceof Failure;
  system.write(STDERR, isExpected ? error.message.replaceAll("\n", " ") : report(error));
  if (!atTopLevel && outlivesResponse()) {
    host.finish_response(0);
    settle();
  }
  return !isRetryable ? NO_RETRY : isExpected ? error.status | 0 : 1;
}

/** @param {Record<string, unknown>} script */
function checkObjectClasses(script) {
  const missing = objectClasses.find((name) => typeof script[name] !== "function");
  if (missing === undefined) return;
  throw new TypeError(
    `the configuration declares the Durable Object class ${missing}, but the script does not export it: export it ` +
      "from the entry file, or rename or delete it with a migration",
  );
}

export function load() {
  const engineFlags = entrypoints ? SERVES_ENTRYPOINTS : 0;
  let script;
  try {
    // An instance runs this again if the top level reads one of its variables or secrets.
    if (system.atTopLevel()) settle(warmUp());
    else openLog();
    script = settle(import("script"));
    if (!entrypoints) withholdExports(script);
    const hasEntrypoints = entrypoints?.load(script);
    handlers = handlersOf(script.default, hasEntrypoints || objectClasses.length > 0 || Boolean(workflowClasses));
    if (workflowClasses) handlers.workflow = workflowClasses(script, handlers.workflow);
    checkObjectClasses((scriptExports = script));
  } catch (error) {
    if (!script && deferFailure(report(error))) return READS_REQUEST | SERVES_SOCKETS | engineFlags;
    system.exit(fail(error));
  }
  leaveTopLevel({ log, beforeWait: watchClient });
  openLog();
  const takesMessages = handlers.message ?? handlers.json;
  return (
    engineFlags |
    (handlers.fetch ? READS_REQUEST : 0) |
    (handlers.frame ? SERVES_SOCKETS : 0) |
    (uncalledHandlers(script.default) << UNCALLED_HANDLERS_SHIFT) |
    (handlers.queue ? 0 : LACKS_QUEUE_HANDLER) |
    (takesMessages ? 0 : LACKS_MESSAGE_HANDLER) |
    (takesMessages || handlers.scheduled ? 0 : LACKS_SCHEDULE_HANDLER)
  );
}

/**
 * Runs an invocation. Returns its exit code, or exits with it if the instance must not serve another. The input is null
 * if it is a streamed request body, and undefined if it is empty.
 */
export function call(input) {
  let code = 0;
  try {
    const trigger = host.get_trigger();
    if (trigger === HTTP && handlers.fetch) serve(input, handlers.fetch, host.get_http_request());
    else dispatch(trigger, input);
  } catch (error) {
    if (isDisconnect(error)) settle();
    else code = fail(error);
  }
  stopWatching();
  return isReusable() ? code : system.exit(code);
}

function dispatch(trigger, input = new Uint8Array()) {
  // Use `settleAll` for events, so that failed background work fails the event and causes a retry.
  if (trigger === TOPIC || trigger === SCHEDULE) output(settleAll(handleEvent(trigger, input)));
  else if (trigger === WORKFLOW) system.write(STDOUT, runWorkflow(handlers.workflow));
  else if (trigger === QUEUE) system.write(STDOUT, handleBatch(input));
  else if (trigger === WEBSOCKET && handlers.frame)
    finish(handlers.frame(new Socket(socketClient()), textOrBytes(input)), output);
  else if (trigger >= SOCKET_OPEN && trigger <= SOCKET_CLOSE) serveSocketEvent(trigger, input);
  else if (trigger === OBJECT && runObject) runObject(scriptExports);
  else if (trigger === FUNCTION) serveFunction(input);
  else if (handlers.fetch) serve(input, handlers.fetch, host.get_http_request());
  else serveJson(input);
}

function serveJson(input) {
  if (!handlers.json) throw new TypeError("the script has no handler `fetch`");
  finish(handlers.json(jsonOf(input ?? runUntil(collect(streamedBody())))), output);
}

/** Serves another function. Only a call through a service binding has a request head, with the field `service`. */
function serveFunction(input) {
  const head = host.get_http_request();
  const service = head ? JSON.parse(decode(head)).service : undefined;
  if (service?.props) setProps((entrypoints?.readProps ?? JSON.parse)(service.props));
  const isForJson = handlers.json && service?.request && service.entrypoint === null;
  if (service && entrypoints && !isForJson) entrypoints.serveCall(service, input, scriptExports, handlers);
  else if (handlers.fetch) serve(input, handlers.fetch, service?.request ?? head);
  else serveJson(input);
}

/** Clears the state of the previous invocation in a reused instance. */
export function beginNext() {
  reset();
  forgetRequest();
  forgetEntrypoint();
  forgetUrl();
  isRetryable = true;
}

function handleEvent(trigger, input) {
  if (trigger === SCHEDULE && handlers.scheduled) return handlers.scheduled(controllerOf(input));
  if (handlers.message) return handlers.message(eventOf(jsonOf(input), input));
  if (handlers.json) return handlers.json(jsonOf(input));
  throw new TypeError(`the script has no handler \`message\`${trigger === SCHEDULE ? " or `scheduled`" : ""}`);
}

/** @param {Uint8Array} input */
function handleBatch(input) {
  if (consumeQueue && handlers.queue) return consumeQueue(input, handlers.queue);
  throw new TypeError("a consumer needs the handler `queue`, and `queues.consumers` in its Wrangler configuration");
}

function jsonOf(input) {
  try {
    return input.length > 0 ? parseJson(input) : {};
  } catch (error) {
    throw error instanceof SyntaxError ? new Failure(400, `the input is not JSON: ${error.message}`) : error;
  }
}

function controllerOf(input) {
  const { cron = "", timestamp } = jsonOf(input);
  return {
    cron: crons[cron] ?? cron,
    scheduledTime: timestamp * 1000,
    noRetry() {
      isRetryable = false;
    },
  };
}

function output(value) {
  if (value instanceof Response)
    throw new TypeError(
      "only the handler `fetch` can answer a Response: write `export default { fetch(request) { … } }`",
    );
  // As lenient as `Response.json`: the work is done, and a failure would repeat it for a value that is often ignored.
  system.write(STDOUT, isBinary(value) ? bytesOf(value) : (responseJson(value) ?? ""));
}

/** Calls a WebSocket handler. Returns whether it succeeded. */
function callSocketHandler(name, ...args) {
  try {
    const value = settle(handlers[name]?.(socket, ...args));
    if (name === "frame" && value !== undefined) settle(socket.send(value));
    return true;
  } catch (error) {
    logFailure(report(error), error);
    settle();
    reset();
    return false;
  }
}

/**
 * Handles an event of a function with `ws_events`. The status 101 keeps its connection open.
 * @param {number} trigger
 * @param {Uint8Array} input
 */
function serveSocketEvent(trigger, input) {
  socket = new Socket(socketClient());
  let code = CLOSE;
  if (trigger === SOCKET_OPEN) code = open(input);
  else if (trigger === SOCKET_FRAME) code = frame(input);
  else close(input);
  host.set_http_response(code === KEEP_OPEN ? 101 : 204, "", "");
}

export function open(event) {
  const { client_id, protocol } = jsonOf(event);
  socket = new Socket(client_id, protocol);
  return callSocketHandler("open") && !socket.closed ? KEEP_OPEN : CLOSE;
}

export function frame(data) {
  callSocketHandler("frame", textOrBytes(data));
  return socket.closed ? CLOSE : KEEP_OPEN;
}

export function close(reason) {
  callSocketHandler("close", decode(reason));
}
