// The sockets in an object's table: the methods of `ctx` for them, and their events. The host keeps the table while the
// object has no instance.
import { host } from "orama:native";
import { decode, encode } from "../../bytes.js";
import { WebSocket } from "../../websocket.js";
import { readMessage } from "../durable-objects/messages.js";
import { attachments, storeAttachment } from "./attachments.js";
import { ACCEPTED, CLOSE, End, HELD, HIBERNATABLE, TEXT, inTable, readClose } from "./end.js";
import { PairedSocket, bufferOf, endOf } from "./socket.js";

const [TAGS_MAX, TAG_MAX_BYTES] = [10, 256];
const AUTO_RESPONSE_MAX_BYTES = 2048;
const EVENT_TIMEOUT_MAX_MS = 7 * 24 * 3600 * 1000;
/** The message of an event is a u32 id, a kind, and then the payload. */
const [KIND_OFFSET, PAYLOAD_OFFSET] = [4, 5];

/** @typedef {{ socket: PairedSocket, end: End, tags: string[] }} Entry */

/** @type {Map<number, Entry>} The hibernatable sockets that this instance has seen, so that each has one identity. */
const entries = new Map();
/** @type {Set<Entry>} The sockets whose `webSocketClose` is running. workerd still lists them, but the host does not. */
const closing = new Set();

export class WebSocketRequestResponsePair {
  #request;
  #response;

  /** @param {unknown} request @param {unknown} response */
  constructor(request, response) {
    this.#request = `${request}`.toWellFormed();
    this.#response = `${response}`.toWellFormed();
  }

  get request() {
    return this.#request;
  }

  get response() {
    return this.#response;
  }
}

/** @type {(method: string, position: number, type: string) => TypeError} */
const wrongType = (method, position, type) =>
  new TypeError(
    `Failed to execute '${method}' on 'DurableObjectState': parameter ${position} is not of type '${type}'.`,
  );

/** @param {string} method @param {unknown} socket */
function checkedEnd(method, socket) {
  if (!(socket instanceof WebSocket)) throw wrongType(method, 1, "WebSocket");
  return endOf(socket);
}

/** @param {number} id */
const describe = (id) => readMessage(/** @type {Uint8Array} */ (host.durable_socket_describe(id)), 0);

/** Creates the script's object for a socket that an earlier instance has accepted. @param {number} id */
function revive(id) {
  const { head, payload } = describe(id);
  const end = new End();
  end.id = id;
  end.state = HIBERNATABLE;
  end.hasSentClose = head.closing;
  const entry = { socket: new PairedSocket(end), end, tags: head.tags };
  if (payload.length > 0) attachments.set(entry.socket, payload);
  entries.set(id, entry);
  return entry;
}

/** The ids of the hibernatable sockets, oldest first. @param {string} [tag] */
function idsWith(tag) {
  const bytes = host.durable_socket_list(tag ?? "", tag !== undefined);
  const ids = bytes ? new Uint32Array(bufferOf(bytes)) : [];
  if (closing.size === 0) return ids;
  const others = [...closing].filter(({ tags }) => tag === undefined || tags.includes(tag));
  return new Uint32Array([...ids, ...others.map(({ end }) => end.id)]).sort();
}

/** @param {unknown[]} tags */
function distinctTags(tags) {
  if (!Array.isArray(tags)) throw wrongType("acceptWebSocket", 2, "Array");
  /** @type {Set<string>} */
  const distinct = new Set();
  for (const tag of tags.map((value) => `${value}`.toWellFormed())) {
    if (distinct.size === TAGS_MAX) throw new Error(`a Hibernatable WebSocket cannot have more than ${TAGS_MAX} tags`);
    if (encode(tag).length > TAG_MAX_BYTES)
      throw new Error(`"${tag}" is longer than the max tag length (${TAG_MAX_BYTES} characters).`);
    distinct.add(tag);
  }
  return [...distinct];
}

/** @returns {{ autoResponse: { request: string, response: string } | null, eventTimeout: number | null }} */
const configuration = () => JSON.parse(decode(/** @type {Uint8Array} */ (host.durable_socket_configuration())));

/** @param {Partial<ReturnType<typeof configuration>>} changes */
function configure(changes) {
  if (!host.durable_socket_configure(JSON.stringify({ ...configuration(), ...changes })))
    throw new Error("the settings of the Durable Object's WebSockets could not be changed");
}

/** @param {"Request" | "Response"} name @param {string} text */
function checkedAutoText(name, text) {
  const { length } = encode(text);
  if (length <= AUTO_RESPONSE_MAX_BYTES) return text;
  throw new RangeError(
    `${name} cannot be larger than ${AUTO_RESPONSE_MAX_BYTES} bytes. A ${name.toLowerCase()} of size ${length} was provided.`,
  );
}

/** The base class of `DurableObjectState`. */
export class HibernationApi {
  /** @param {PairedSocket} socket @param {unknown[]} tags */
  acceptWebSocket(socket, tags = []) {
    const end = checkedEnd("acceptWebSocket", socket);
    const distinct = distinctTags(tags);
    if (!end || end.state === ACCEPTED || end.state === HIBERNATABLE)
      throw new Error("Cannot call `acceptWebSocket()` if the WebSocket was already accepted via `accept()`");
    if (end.state !== HELD || end.peer?.state !== HELD) {
      throw new Error(
        "Cannot call `acceptWebSocket()` on this WebSocket because its pair has already been accepted or used in a Response.",
      );
    }
    end.moveToTable(true, distinct);
    end.state = HIBERNATABLE;
    entries.set(end.id, { socket, end, tags: distinct });
    const attachment = attachments.get(socket);
    if (attachment) storeAttachment(socket, attachment);
  }

  /** Newest first, as in workerd. @param {unknown} [tag] */
  getWebSockets(tag) {
    const ids = idsWith(tag === undefined ? undefined : `${tag}`.toWellFormed());
    const sockets = [];
    for (let at = ids.length - 1; at >= 0; at--) sockets.push((entries.get(ids[at]) ?? revive(ids[at])).socket);
    return sockets;
  }

  /** @param {unknown} socket */
  getTags(socket) {
    const end = checkedEnd("getTags", socket);
    if (!end || end.state === ACCEPTED) throw new Error("only hibernatable websockets can have tags.");
    const entry = entries.get(end.id);
    if (!entry)
      throw new Error("you must call 'acceptWebSocket()' before attempting to access the tags of a WebSocket.");
    return [...entry.tags];
  }

  /** @param {unknown} [pair] */
  setWebSocketAutoResponse(pair) {
    if (pair === undefined) return configure({ autoResponse: null });
    if (!(pair instanceof WebSocketRequestResponsePair))
      throw wrongType("setWebSocketAutoResponse", 1, "WebSocketRequestResponsePair");
    const request = checkedAutoText("Request", pair.request);
    const response = checkedAutoText("Response", pair.response);
    configure({ autoResponse: { request, response } });
  }

  getWebSocketAutoResponse() {
    const { autoResponse } = configuration();
    return autoResponse && new WebSocketRequestResponsePair(autoResponse.request, autoResponse.response);
  }

  /** @param {unknown} socket */
  getWebSocketAutoResponseTimestamp(socket) {
    const end = checkedEnd("getWebSocketAutoResponseTimestamp", socket);
    const time = end?.state === HIBERNATABLE ? describe(end.id).head.autoResponseAt : null;
    return time === null ? null : new Date(time);
  }

  /** @param {number} milliseconds */
  setHibernatableWebSocketEventTimeout(milliseconds = 0) {
    if (milliseconds < 0)
      throw new TypeError(
        "The value cannot be converted because it is negative and this API expects a positive number.",
      );
    if (milliseconds > EVENT_TIMEOUT_MAX_MS)
      throw new Error(`Event timeout should not exceed ${EVENT_TIMEOUT_MAX_MS} ms.`);
    configure({ eventTimeout: Math.trunc(milliseconds) || null });
  }

  getHibernatableWebSocketEventTimeout() {
    return configuration().eventTimeout;
  }
}

/** @param {Uint8Array} message */
export const socketEventLabel = (message) => (message[KIND_OFFSET] === CLOSE ? "webSocketClose" : "webSocketMessage");

/**
 * Passes a socket's message to its listeners or to the object's handler. The event lasts until the result settles.
 * @param {any} instance
 * @param {Uint8Array} message
 */
export function runSocketEvent(instance, message) {
  const id = (message[0] | (message[1] << 8) | (message[2] << 16) | (message[3] << 24)) >>> 0;
  const kind = message[KIND_OFFSET];
  const payload = message.subarray(PAYLOAD_OFFSET);
  const receive = inTable.get(id)?.receive;
  if (receive) return receive(kind, payload);
  const entry = entries.get(id) ?? revive(id);
  if (kind === CLOSE) return runClose(instance, entry, payload);
  return instance.webSocketMessage?.(entry.socket, kind === TEXT ? decode(payload) : bufferOf(payload));
}

/** @param {any} instance @param {Entry} entry @param {Uint8Array} payload */
async function runClose(instance, entry, payload) {
  const { socket, end } = entry;
  const { code, reason, wasClean } = readClose(payload);
  end.hasReceivedClose = true;
  closing.add(entry);
  try {
    await instance.webSocketClose?.(socket, code, reason, wasClean);
  } finally {
    closing.delete(entry);
    entries.delete(end.id);
    end.release();
  }
}
