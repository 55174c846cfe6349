// WebSocket connections, broadcasts and ephemeral state.
import { host } from "orama:native";
import { decode, isBinary } from "./bytes.js";
import { done, parsed, payload, textOf } from "./platform.js";
import { afterWrites } from "./sql-queue.js";

export const socketClient = () => textOf(host.get_ws_client_id());

/** Sends bytes as a binary frame, and everything else as a text frame. */
export async function send(client, data) {
  done("send", afterWrites().ws_send_as(client, payload(data), isBinary(data)));
}

export async function broadcast(topic, data) {
  done("broadcast", afterWrites().ws_broadcast(topic, payload(data)));
}

export async function bridge(client, topic) {
  done("bridge", host.ws_pubsub_bridge(client, topic));
}

export async function unbridge(client, topic) {
  done("unbridge", host.ws_pubsub_unbridge(client, topic));
}

export async function setState(topic, key, value, { ttl = 0 } = {}) {
  done("setState", afterWrites().ephemeral_state_set(topic, key, payload(value), Math.ceil(ttl * 1000)));
}

export async function clearState(topic, key) {
  done("clearState", afterWrites().ephemeral_state_clear(topic, key));
}

export async function states(topic) {
  return parsed("states", host.ephemeral_state_list(topic)).entries.map((entry) => ({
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

  send(data) {
    return send(this.id, data);
  }

  /** Closes the connection after the handler returns. */
  close() {
    this.closed = true;
  }
}
