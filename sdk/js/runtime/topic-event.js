// The argument of the handler `message`.
import { decode, encode } from "./bytes.js";

/** The start of a message's envelope, up to the value of `data`. */
const BEFORE_DATA = /^\{"topic":"(?:[^"\\]|\\.)*","data":/;

/** The message as it was published. Empty for a cron tick. @param {any} envelope @param {Uint8Array} input */
function exactBytes({ data, data_base64, data_text }, input) {
  if (data_base64) return Uint8Array.fromBase64(data_base64);
  if (data_text !== undefined) return encode(data_text);
  if (typeof data === "string") return encode(data);
  const text = decode(input);
  const start = BEFORE_DATA.exec(text)?.[0].length;
  return start ? encode(text.slice(start, text.lastIndexOf(',"namespace":'))) : new Uint8Array();
}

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
    get: () => (bytes ??= exactBytes(envelope, input)),
    set: (value) => void (bytes = value),
    configurable: true,
  });
}
