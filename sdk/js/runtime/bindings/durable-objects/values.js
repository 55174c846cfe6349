// The format of stored values, and of the arguments and results of RPC: the types of the structured clone algorithm.
//
// Values are stored for ever, so the format may only be extended. It has two forms:
// - Byte 0 and JSON, for a value that JSON preserves exactly.
// - Byte 1, the length of the JSON as a little-endian u32, the JSON of a graph (see value-graph.js), and binary data.
import { decode, encode, parseJson } from "../../bytes.js";
import { toJson } from "../../encoder.js";
import { GraphReader, GraphWriter } from "./value-graph.js";

const [PLAIN, GRAPH] = [0, 1];
const GRAPH_HEADER_BYTES = 5;
/** A deeper value becomes a graph, which is flat, so that reading it cannot overflow the stack. */
const PLAIN_DEPTH_MAX = 64;

const { getPrototypeOf, keys, prototype: objectPrototype } = Object;
const { isArray } = Array;
const { parse, stringify } = JSON;

/**
 * Whether JSON preserves the value exactly.
 * @param {any} value
 * @param {Set<object> | undefined} seen
 * @param {number} depth
 */
function isPlain(value, seen, depth) {
  if (typeof value === "string" || typeof value === "boolean" || value === null) return true;
  if (typeof value === "number") return value === 0 ? 1 / value > 0 : value - value === 0;
  if (typeof value !== "object" || depth > PLAIN_DEPTH_MAX || seen?.has(value)) return false;
  seen = (seen ?? new Set()).add(value);
  if (isArray(value)) {
    // Unlike `Object.keys`, this does not keep a string for each index.
    let count = 0;
    for (const _ in value) count++;
    if (count !== value.length || "toJSON" in value) return false;
    for (let at = 0; at < count; at++) if (!isPlain(value[at], seen, depth + 1)) return false;
    return true;
  }
  // A graph does not preserve a null prototype either.
  if ((getPrototypeOf(value) ?? objectPrototype) !== objectPrototype || "toJSON" in value) return false;
  const names = keys(value);
  for (let at = 0; at < names.length; at++) if (!isPlain(value[names[at]], seen, depth + 1)) return false;
  return true;
}

/**
 * Like `serialize`, but a plain value stays a string, which host functions take as UTF-8.
 * @param {unknown} value
 * @param {boolean} isRpc RPC rejects instances of the script's classes, which storage treats as plain objects.
 * @returns {string | Uint8Array}
 */
export function pack(value, isRpc) {
  if (isPlain(value, undefined, 0)) return `\0${stringify(value)}`;
  const writer = new GraphWriter(isRpc);
  const json = encode(stringify(writer.write(value)));
  let at = GRAPH_HEADER_BYTES + json.length;
  const bytes = new Uint8Array(at + writer.binaryLength);
  bytes[0] = GRAPH;
  new DataView(bytes.buffer).setUint32(1, json.length, true);
  bytes.set(json, GRAPH_HEADER_BYTES);
  for (const part of writer.binary) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

/** For a reader in another language. It throws for a value that JSON would lose. @param {unknown} value */
export const packJson = (value) => `\0${toJson(value) || "null"}`;

/**
 * Throws a `DataCloneError` if the value cannot be stored.
 * @param {unknown} value
 * @returns {Uint8Array}
 */
export function serialize(value) {
  const packed = pack(value, false);
  return typeof packed === "string" ? encode(packed) : packed;
}

/**
 * The result shares no memory with `bytes`.
 * @param {Uint8Array} bytes
 * @returns {any}
 */
export function deserialize(bytes) {
  if (bytes[0] === PLAIN) return parseJson(bytes.subarray(1), true);
  if (bytes[0] !== GRAPH) throw new Error("the value was written by a newer version of Orama: deploy again");
  const end = GRAPH_HEADER_BYTES + new DataView(bytes.buffer, bytes.byteOffset).getUint32(1, true);
  return new GraphReader(parse(decode(bytes.subarray(GRAPH_HEADER_BYTES, end))), bytes.subarray(end)).read();
}
