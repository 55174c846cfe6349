// Converts the body of a queue message to text and back. The text is stored, so every release must read this format:
// the content type, a colon, and JSON.
import { bytesOf, encode } from "../bytes.js";
import { structuredClone } from "../clone.js";

const BODY_MAX_BYTES = 128_000;
/** The globals that a packed value may name. A client can send one to a workflow, so `Function` must not be among them. */
const CLASS = /^(Boolean|Number|String|Date|RegExp|DataView|(Big)?(Int|Uint|Float)\d+(Clamped)?Array)$/;
const ERROR_CLASS = /^(Eval|Range|Reference|Syntax|Type|URI)Error$/;

/** @param {any} body @param {string} contentType */
export function serialize(body, contentType) {
  const type = String(contentType).toLowerCase();
  if (body === undefined) throw new TypeError("the body of a message cannot be undefined");
  if (!["json", "text", "bytes", "v8"].includes(type)) throw new TypeError(`unknown content type ${contentType}`);
  if (type === "text" ? typeof body !== "string" : type === "bytes" && !ArrayBuffer.isView(body))
    throw new TypeError(`the content type ${type} needs ${type === "text" ? "a string" : "a typed array or DataView"}`);
  const value = type === "bytes" ? bytesOf(body).slice().buffer : type === "v8" ? structuredClone(body) : body;
  const json = JSON.stringify(type === "bytes" || type === "v8" ? pack(value, new Map()) : value);
  if (json === undefined) throw new TypeError("the body of the message cannot be converted to JSON");
  const size = type === "bytes" ? body.byteLength : encode(type === "text" ? body : json).length;
  // V8's own format is more compact than ours.
  if (size > BODY_MAX_BYTES * (type === "v8" ? 2 : 1))
    throw new Error(`Queue send failed: the message has ${size} bytes, the limit is ${BODY_MAX_BYTES}`);
  return `${type}:${json}`;
}

/** @param {string} text */
export function deserialize(text) {
  const value = JSON.parse(text.slice(text.indexOf(":") + 1));
  return /^(bytes|v8):/.test(text) ? unpack(value, []) : value;
}

/** Whether an array has neither holes nor other properties. Its indexes come first among its keys. @param {unknown[]} array */
function isDense(array) {
  const keys = Object.keys(array);
  return keys.length === array.length && keys.at(-1) === String(array.length - 1);
}

/**
 * A structured clone as JSON. A value that JSON lacks, and any object, becomes an array that starts with its class.
 * @param {any} value
 * @param {Map<object, number>} seen
 * @param {boolean} [isCompact] Omits the indexes of arrays, and the bytes outside views. Older consumers of a queue could
 *   not read that.
 * @returns {unknown}
 */
export function pack(value, seen, isCompact = false) {
  if (value === undefined) return ["undefined"];
  if (typeof value === "bigint") return ["bigint", String(value)];
  if (Object.is(value, -0)) return ["number", "-0"];
  if (typeof value === "number" && !Number.isFinite(value)) return ["number", String(value)];
  if (typeof value !== "object" || value === null) return value;
  if (seen.has(value)) return ["seen", seen.get(value)];
  seen.set(value, seen.size);
  const kind = value instanceof Error ? "Error" : Object.prototype.toString.call(value).slice(8, -1);
  const tagged = (/** @type {unknown[]} */ items) => [kind, ...items.map((item) => pack(item, seen, isCompact))];
  if (kind === "Object") return tagged(Object.entries(value).flat());
  if (kind === "Array" && isCompact && isDense(value)) return tagged(value).with(0, "List");
  if (kind === "Array") return tagged(["length", value.length, ...Object.entries(value).flat()]);
  if (kind === "Map" || kind === "Set") return tagged([...value].flat(kind === "Map" ? 1 : 0));
  if (kind === "Error") return tagged([value.name, value.message, value.stack, value.cause]);
  if (kind === "RegExp") return tagged([value.source, value.flags]);
  if (kind === "ArrayBuffer") return tagged([bytesOf(value).toBase64()]);
  if (isCompact && value.byteLength < value.buffer?.byteLength)
    return tagged([bytesOf(value).slice().buffer, 0, value.length ?? value.byteLength]);
  if (value.buffer) return tagged([value.buffer, value.byteOffset, value.length ?? value.byteLength]);
  if (value.valueOf() !== value) return tagged([value.valueOf()]);
  throw new DOMException(`#<${kind}> cannot be stored.`, "DataCloneError");
}

/** @param {any} packed @param {any[]} seen @returns {any} */
export function unpack(packed, seen) {
  if (!Array.isArray(packed)) return packed;
  const [kind, first] = packed;
  if (kind === "undefined") return undefined;
  if (kind === "bigint" || kind === "number") return kind === "bigint" ? BigInt(first) : Number(first);
  if (kind === "seen") return seen[first];
  // A container exists before its items, which may refer to it.
  let value = ["Object", "Array", "Map", "Set"].includes(kind) ? new globalThis[kind]() : undefined;
  if (kind === "List") value = [];
  const index = seen.push(value) - 1;
  const items = packed.slice(1).map((item) => unpack(item, seen));
  if (kind === "Set") for (const item of items) value.add(item);
  else if (kind === "List") for (const item of items) value.push(item);
  else if (value)
    for (let at = 0; at < items.length; at += 2) {
      if (kind === "Map") value.set(items[at], items[at + 1]);
      // Unlike an assignment, this also creates a property named `__proto__`.
      else Reflect.set(Object.create(null), items[at], items[at + 1], value);
    }
  else if (kind === "Error") {
    const Class = ERROR_CLASS.test(first) ? globalThis[first] : Error;
    value = new Class(items[1], items[3] === undefined ? {} : { cause: items[3] });
    value.stack = items[2];
  } else if (kind === "ArrayBuffer") value = Uint8Array.fromBase64(first).slice().buffer;
  else if (kind === "BigInt") value = Object(items[0]);
  else if (CLASS.test(kind)) value = new globalThis[kind](...items);
  else throw new DOMException("the stored value has an unknown class", "DataCloneError");
  return (seen[index] = value);
}
