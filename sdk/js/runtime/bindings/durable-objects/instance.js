// The live instance of an object: constructs it, and passes it the calls, alarms and socket messages of its mailbox.
import { host } from "orama:native";
import { isStream, setContent, takeContent } from "../../body.js";
import { decode } from "../../bytes.js";
import { environment } from "../../environment.js";
import { abort as abortSignal } from "../../events.js";
import { ALARM_EVENT, CALL_EVENT, SOCKET_EVENT } from "../../frames.js";
import { listsOf } from "../../headers.js";
import { Operation } from "../../operations.js";
import { incomingRequest } from "../../request.js";
import { Response } from "../../response.js";
import { ignore } from "../../streams/promises.js";
import { stateOf } from "../../streams/readable.js";
import { runSocketEvent, socketEventLabel } from "../websockets/hibernation.js";
import { endToPassOn } from "../websockets/socket.js";
import { incomingStream, setLength, withBody } from "./bodies.js";
import { runInChain } from "./call-chain.js";
import { DurableObjectState } from "./context.js";
import { abort, eventEnded, eventStarted, logError, runLoop } from "./event-loop.js";
import { errorMessage, readMessage, valueMessage } from "./messages.js";
import { callMember } from "./rpc.js";
import { deserialize } from "./values.js";

/** An event is a u32 id, its kind, its flags, and then its message. */
const [KIND_OFFSET, FLAGS_OFFSET, MESSAGE_OFFSET] = [4, 5, 6];
const HAS_CHAIN = 2;
/** The outcomes of `durable_reply`. */
const [SUCCEEDED, THREW, NO_HANDLER] = [0, 1, 2];

/** @type {any} */
let instance;
/** @type {Map<number, Request>} The requests of the running events. */
const requests = new Map();

const lacksAlarmHandler = () => instance !== undefined && typeof instance.alarm !== "function";

/**
 * Runs this instance as the object that the host has started it for.
 * @param {Record<string, any>} scriptExports
 * @returns {never}
 */
export function runObject(scriptExports) {
  const self = JSON.parse(decode(/** @type {Uint8Array} */ (host.durable_self())));
  /** @type {Uint8Array | undefined} The first event, while it waits for the constructor and its locks. */
  let first;
  return runLoop(() => {
    if (!instance && self.constructFirst) return () => construct(scriptExports, self);
    const event = first ?? host.durable_next_event();
    if (!event) return;
    if (!first) eventStarted();
    first = instance ? undefined : event;
    return first ? () => construct(scriptExports, self) : () => start(event);
  }, callerLeft);
}

/** @param {number} id */
function callerLeft(id) {
  const request = requests.get(id);
  if (request) abortSignal(request.signal, new DOMException("The client has disconnected", "AbortError"));
}

/** @param {Record<string, any>} scriptExports @param {{ class: string, id: string, name: string | null }} self */
function construct(scriptExports, self) {
  try {
    const type = scriptExports[self.class];
    if (typeof type !== "function") throw new TypeError(`the script does not export the class ${self.class}`);
    instance = new type(new DurableObjectState(self, lacksAlarmHandler), environment);
  } catch (error) {
    abort(error);
  }
}

/** @param {Uint8Array} event */
function start(event) {
  const id = (event[0] | (event[1] << 8) | (event[2] << 16) | (event[3] << 24)) >>> 0;
  if (event[FLAGS_OFFSET] & HAS_CHAIN) runInChain(id, () => void handle(id, event));
  else void handle(id, event);
}

/** @param {number} id @param {Uint8Array} event */
async function handle(id, event) {
  let label = "an event";
  try {
    if (event[KIND_OFFSET] === ALARM_EVENT) {
      label = "alarm";
      const outcome = await runAlarm(JSON.parse(decode(event.subarray(MESSAGE_OFFSET))));
      host.durable_reply(id, outcome, "");
      return;
    }
    if (event[KIND_OFFSET] === SOCKET_EVENT) {
      const frame = event.subarray(MESSAGE_OFFSET);
      label = socketEventLabel(frame);
      await runSocketEvent(instance, frame);
      host.durable_reply(id, SUCCEEDED, "");
      return;
    }
    const message = event[KIND_OFFSET] === CALL_EVENT ? readMessage(event, MESSAGE_OFFSET) : undefined;
    const type = message?.head.type;
    if (message && type === "request") {
      label = "fetch";
      await serveRequest(id, message);
    } else if (message && (type === "call" || type === "get")) {
      label = message.head.path[0];
      const args = type === "call" ? deserialize(message.payload) : undefined;
      const result = await callMember(instance, message.head.path, args);
      host.durable_reply(id, SUCCEEDED, valueMessage(result, message.head.json));
    } else {
      throw new TypeError("the Durable Object was built by an older version of Orama: deploy it again");
    }
  } catch (error) {
    try {
      logError(`${label} failed`, error);
    } finally {
      host.durable_reply(id, THREW, errorMessage(error));
    }
  } finally {
    eventEnded();
  }
}

/** @param {{ scheduledTime: number, retryCount: number }} alarm */
async function runAlarm({ scheduledTime, retryCount }) {
  if (lacksAlarmHandler()) {
    host.log_error("an alarm waits, because the Durable Object's class has no alarm() handler");
    return NO_HANDLER;
  }
  await instance.alarm({ isRetry: retryCount > 0, retryCount, scheduledTime });
  return SUCCEEDED;
}

/**
 * Throws only if it has not replied.
 * @param {number} id
 * @param {import("./messages.js").Message} message
 */
async function serveRequest(id, { head, payload }) {
  if (typeof instance.fetch !== "function") throw new Error("Handler does not export a fetch() function.");
  const body = head.body === "stream" ? requestBody(id, head.length) : undefined;
  if (head.body) setLength(head.headers, body ? head.length : payload.length);
  const request = incomingRequest(head, "");
  if (head.body) setContent(request, body?.stream ?? payload.slice());
  requests.set(id, request);
  try {
    const response = await instance.fetch(request);
    if (!(response instanceof Response))
      throw new TypeError("Incorrect type for Promise: the Promise did not resolve to 'Response'.");
    if (response.type === "error") throw new TypeError("the handler `fetch` must not return Response.error()");
    let content = takeContent(response);
    if (head.method === "HEAD") {
      if (isStream(content)) content.cancel("a response to HEAD has no body").catch(ignore);
      content = null;
    }
    const { status, statusText, headers } = response;
    const { message, upload } = withBody({ type: "response", status, statusText, headers: listsOf(headers) }, content);
    if (response.webSocket) {
      const end = endToPassOn(response.webSocket, request);
      host.durable_reply_socket(id, message, end.handle);
      end.passedOn();
    } else if (upload) await streamReply(id, host.durable_reply_start(id, message), upload);
    else host.durable_reply(id, SUCCEEDED, message);
  } finally {
    requests.delete(id);
    body?.end();
  }
}

/**
 * The streamed body of an event's request. Call `end` when the event has ended.
 * @param {number} id
 * @param {number} [length]
 */
function requestBody(id, length) {
  /** @type {Operation | undefined} */
  let operation;
  const cancel = () => operation?.cancel();
  const next = async () => (await (operation ??= new Operation(host.durable_body_start(id))).next())?.data;
  const stream = incomingStream({ next, cancel, length });
  function end() {
    const source = stateOf(stream);
    if (source.isOpen) source.fail(new TypeError("Can't read from request stream after response has been sent."));
    cancel();
  }
  return { stream, end };
}

/**
 * Sends a response's body, until it ends or the caller leaves. Never rejects.
 * @param {number} id
 * @param {number} descriptor 0 if none was free, in which case the host has failed the event.
 * @param {import("../../upload.js").Upload} upload
 */
async function streamReply(id, descriptor, upload) {
  if (!descriptor) return upload.cancel();
  const operation = new Operation(descriptor);
  const request = requests.get(id);
  upload.sendTo(operation).catch((error) => {
    // Closing the operation before the end of its input breaks the caller's stream.
    operation.cancel();
    if (error !== request?.signal.reason) logError("the body of a response failed", error);
  });
  await operation.next().catch(ignore);
  operation.cancel();
  if (!upload.hasEnded) callerLeft(id);
  upload.cancel();
}
