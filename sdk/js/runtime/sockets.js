// WebSocket connections, broadcasts and ephemeral state.
import { host } from "orama:native";
import { noOptions, numeric, seconds, text, ttlOf } from "./arguments.js";
import { decode, isBinary } from "./bytes.js";
import { payload } from "./encoder.js";
import { calls } from "./host-calls.js";
import { inObject } from "./operations.js";
import { textOf } from "./platform.js";
import { incomingRequest } from "./request.js";
import { afterWrites } from "./sql-queue.js";

export const socketClient = () => textOf(host.get_ws_client_id());

/** Sends bytes as a binary frame, and everything else as a text frame. */
export async function send(client, data, options = undefined) {
  noOptions(options, "send");
  const result = afterWrites().ws_send_as(text(client, "the client"), payload(data), isBinary(data));
  if (inObject) await result;
}

export async function broadcast(topic, data, options = undefined) {
  noOptions(options, "broadcast");
  const result = afterWrites().ws_broadcast(text(topic, "the topic"), payload(data));
  if (inObject) await result;
}

export async function bridge(client, topic, options = undefined) {
  noOptions(options, "bridge");
  const result = calls.ws_pubsub_bridge(text(client, "the client"), text(topic, "the topic"));
  if (inObject) await result;
}

export async function unbridge(client, topic, options = undefined) {
  noOptions(options, "unbridge");
  const result = calls.ws_pubsub_unbridge(text(client, "the client"), text(topic, "the topic"));
  if (inObject) await result;
}

/** @param {string} subject @param {string} topic */
export async function unbridgeUser(subject, topic, options = undefined) {
  noOptions(options, "unbridgeUser");
  const result = afterWrites().ws_pubsub_unbridge_user(text(subject, "the user"), text(topic, "the topic"));
  if (inObject) await result;
}

/** @param {string} subject */
export async function disconnectUser(subject, options = undefined) {
  noOptions(options, "disconnectUser");
  const result = afterWrites().ws_disconnect_user(text(subject, "the user"));
  if (inObject) await result;
}

export async function setState(topic, key, value, options) {
  const ttl = numeric(ttlOf(options, "setState") ?? 0);
  const milliseconds = seconds(ttl) && Math.ceil(ttl * 1000);
  const result = afterWrites().ephemeral_state_set(
    text(topic, "the topic"),
    text(key, "the key"),
    payload(value),
    milliseconds,
  );
  if (inObject) await result;
}

export async function clearState(topic, key, options = undefined) {
  noOptions(options, "clearState");
  const result = afterWrites().ephemeral_state_clear(text(topic, "the topic"), text(key, "the key"));
  if (inObject) await result;
}

export async function states(topic, options = undefined) {
  noOptions(options, "states");
  const entries = calls.ephemeral_state_list(text(topic, "the topic"));
  return (inObject ? await entries : entries).map((entry) => ({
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
