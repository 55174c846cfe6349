// The argument of the handler `message`.
import { host } from "orama:native";
import { unlessFailed } from "./platform.js";

/** @param {any} envelope The parsed input. @param {Uint8Array} input */
export function eventOf(envelope, input) {
  const { event_id, topic, data, data_base64, namespace, trigger_depth, timestamp, sender } = envelope;
  const event = {
    id: event_id,
    topic,
    data: data_base64 ? Uint8Array.fromBase64(data_base64) : data,
    namespace,
    depth: trigger_depth,
    timestamp,
    sender,
  };
  /** @type {Uint8Array | undefined} */
  let bytes;
  // Not enumerable, because programs serialize and copy events.
  return Object.defineProperty(event, "bytes", {
    get: () => (bytes ??= host.message_bytes(input) ?? unlessFailed(new Uint8Array())),
    set: (value) => void (bytes = value),
    configurable: true,
  });
}
