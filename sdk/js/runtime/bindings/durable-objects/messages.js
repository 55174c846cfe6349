// The messages between a stub and its object, which the host does not read: a line of JSON, and then a payload.
//
// Functions that were built by different releases exchange them, so only add types and fields.
//
// | `type`     | Other fields                                | Payload                         |
// | "call"     | path                                        | The array of arguments          |
// | "get"      | path                                        |                                 |
// | "request"  | method, url, headers, body?, length?        | The body, if `body` is "inline" |
// | "value"    |                                             | The result                      |
// | "error"    |                                             | The thrown value                |
// | "response" | status, statusText, headers, body?, length? | The body, if `body` is "inline" |
import { concat, decode, encode } from "../../bytes.js";
import { pack } from "./values.js";

const MESSAGE_MAX_BYTES = 32 * 1024 * 1024;
const NEWLINE = 10;
const FALLBACK_TEXT_MAX = 8192;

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

/** @param {unknown} value */
export const valueMessage = (value) => writeMessage('{"type":"value"}', pack(value, true));

/** Never throws: an error whose fields cannot be sent keeps only its name and message. @param {any} thrown */
export function errorMessage(thrown) {
  const write = (/** @type {unknown} */ error) => writeMessage('{"type":"error"}', pack(error, false));
  try {
    return write(typeof thrown === "object" && thrown !== null ? thrown : new Error(String(thrown)));
  } catch {
    try {
      const error = new Error(`${thrown.message}`.slice(0, FALLBACK_TEXT_MAX));
      return write(Object.assign(error, { name: `${thrown.name ?? "Error"}`.slice(0, FALLBACK_TEXT_MAX) }));
    } catch {
      return write(new Error("the Durable Object has thrown a value that cannot be serialized"));
    }
  }
}
