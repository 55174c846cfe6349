// The values of Cloudflare's workflows are structured clones, and ours are JSON. A value that JSON preserves is stored
// as it is, so that `orama workflow show` can be read. Any other becomes `{ "$clone": … }`.
import { structuredClone } from "../clone.js";
import { pack, unpack } from "./queue-body.js";

/** Deeper values may have a cycle. */
const DEPTH_MAX = 64;

/** @type {(value: any, depth: number) => boolean} */
function isJson(value, depth) {
  if (typeof value === "number") return Number.isFinite(value) && !Object.is(value, -0);
  if (typeof value !== "object" || value === null)
    return value === null || ["string", "boolean"].includes(typeof value);
  const items = Object.values(value);
  const isPlain = Array.isArray(value)
    ? items.length === value.length
    : Object.getPrototypeOf(value) === Object.prototype;
  return isPlain && depth < DEPTH_MAX && items.every((item) => isJson(item, depth + 1));
}

/** @param {any} value */
export function stored(value) {
  const json =
    isJson(value, 0) && value?.$clone === undefined ? value : { $clone: pack(structuredClone(value), new Map(), true) };
  const text = JSON.stringify(json);
  // The node cannot parse a lone surrogate, which a text gets when it is cut within an emoji.
  return /\\ud[89a-f]/.test(text) ? { $clone: text } : json;
}

/** @param {any} json @returns {any} */
export function restored(json) {
  if (typeof json?.$clone === "string") return restored(JSON.parse(json.$clone));
  return json?.$clone === undefined ? json : unpack(json.$clone, []);
}
