// WebSocket connections, broadcasts and ephemeral state.
import { host } from "orama:native";
import { decode, isBinary } from "./bytes.js";
import { inObject } from "./operations.js";
import { done, parsed, payload, textOf } from "./platform.js";
import { incomingRequest } from "./request.js";
import { afterWrites } from "./sql-queue.js";

/** The opcode of a close frame. */
const CLOSE_FRAME = 8;

export const socketClient = () => textOf(host.get_ws_client_id());

/** Sends bytes as a binary frame, and everything else as a text frame. */
export async function send(client, data) {
  const result = afterWrites().ws_send_as(client, payload(data), isBinary(data));
  done("send", inObject ? await result : result);
}

export async function broadcast(topic, data) {
  const result = afterWrites().ws_broadcast(topic, payload(data));
  done("broadcast", inObject ? await result : result);
}

export async function bridge(client, topic) {
  const result = host.ws_pubsub_bridge(client, topic);
  done("bridge", inObject ? await result : result);
}

export async function unbridge(client, topic) {
  const result = host.ws_pubsub_unbridge(client, topic);
  done("unbridge", inObject ? await result : result);
}

/** @param {string} subject */
function addressOf(subject) {
  if (typeof subject !== "string") throw new TypeError("the user must be a string");
  return `user:${subject}`;
}

/** @param {string} subject @param {string} topic */
export async function unbridgeUser(subject, topic) {
  const result = afterWrites().ws_pubsub_unbridge(addressOf(subject), topic);
  done("unbridgeUser", inObject ? await result : result);
}

/** @param {string} subject */
export async function disconnectUser(subject) {
  const result = afterWrites().ws_send_as(addressOf(subject), "", CLOSE_FRAME);
  done("disconnectUser", inObject ? await result : result);
}

export async function setState(topic, key, value, { ttl = 0 } = {}) {
  const result = afterWrites().ephemeral_state_set(topic, key, payload(value), Math.ceil(ttl * 1000));
  done("setState", inObject ? await result : result);
}

export async function clearState(topic, key) {
  const result = afterWrites().ephemeral_state_clear(topic, key);
  done("clearState", inObject ? await result : result);
}

export async function states(topic) {
  const result = host.ephemeral_state_list(topic);
  return parsed("states", inObject ? await result : result).entries.map((entry) => ({
    key: entry.key,
    client: entry.client_id,
    value: textOrBytes(Uint8Array.fromBase64(entry.payload ?? "")),
    ttl: entry.expires_in_ms / 1000,
  }));
}

export const textOrBytes = (bytes) => decode(bytes, true) ?? bytes;

/** The connection object that WebSocket handlers receive. */
export class Socket {
  closed = false;

  constructor(id, protocol = "") {
    this.id = id;
    this.protocol = protocol;
  }

  /** @returns {Request | undefined} The handshake, with `ws_events` or `ws_persistent`. */
  get request() {
    const head = host.get_http_request();
    return head ? incomingRequest(head) : undefined;
  }

  send(data) {
    return send(this.id, data);
  }

  /** Closes the connection after the handler returns. */
  close() {
    this.closed = true;
  }
}
