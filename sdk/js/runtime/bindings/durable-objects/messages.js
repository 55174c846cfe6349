// The messages between a stub and its object, which the host does not read: a line of JSON, and then a payload.
//
// docs/reference/host-functions.md lists their types and fields. Functions that were built by different releases
// exchange them, so only add to those.
//
// Go and Rust read only values that are JSON (see values.js). So they set `json`, which asks for such a result.
// `durable_id` tells a stub that it must send them such arguments.
import { concat, decode, encode } from "../../bytes.js";
import { namedError } from "./value-graph.js";
import { deserialize, pack, packJson } from "./values.js";

const MESSAGE_MAX_BYTES = 32 * 1024 * 1024;
const NEWLINE = 10;
const ERROR_TEXT_MAX = 8192;

/** @typedef {{ head: any, payload: Uint8Array }} Message */

/**
 * @param {string} head JSON.
 * @param {string | Uint8Array} payload
 * @returns {string | Uint8Array} Host functions take either.
 */
export function writeMessage(head, payload) {
  // A character takes up to three bytes.
  if (typeof payload === "string" && head.length + payload.length < MESSAGE_MAX_BYTES / 3) return `${head}\n${payload}`;
  const parts = [encode(`${head}\n`), typeof payload === "string" ? encode(payload) : payload];
  const size = parts[0].length + parts[1].length;
  if (size <= MESSAGE_MAX_BYTES) return concat(parts);
  throw new Error(
    `Serialized RPC arguments or return values are limited to 32MiB, but the size of this value was: ${size} bytes.`,
  );
}

/**
 * @param {Uint8Array} bytes
 * @param {number} start The offset of the message in `bytes`.
 * @returns {Message}
 */
export function readMessage(bytes, start) {
  const end = bytes.indexOf(NEWLINE, start);
  return { head: JSON.parse(decode(bytes.subarray(start, end))), payload: bytes.subarray(end + 1) };
}

/** @type {(value: unknown, asJson?: boolean) => string | Uint8Array} */
export const valueMessage = (value, asJson) =>
  writeMessage('{"type":"value"}', asJson ? packJson(value) : pack(value, true));

/** @param {any} error */
function errorHead(error) {
  const text = (/** @type {unknown} */ value) => `${value}`.slice(0, ERROR_TEXT_MAX).toWellFormed();
  const { name, message } = error;
  return JSON.stringify({
    type: "error",
    name: typeof name === "string" ? text(name) : "Error",
    message: typeof message === "string" ? text(message) : "a value without a message was thrown",
  });
}

/** Never throws: an error whose fields cannot be sent keeps only its name and message. @param {any} thrown */
export function errorMessage(thrown) {
  let head = '{"type":"error","name":"Error","message":"a value was thrown that cannot be serialized"}';
  try {
    const error = typeof thrown === "object" && thrown !== null ? thrown : new Error(String(thrown));
    head = errorHead(error);
    return writeMessage(head, pack(error, false));
  } catch {
    return writeMessage(head, "");
  }
}

/** The value that an "error" message reports. @param {Message} message */
export const errorOf = ({ head, payload }) =>
  payload.length > 0 ? deserialize(payload) : namedError(head.name, head.message);
