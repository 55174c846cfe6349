// Checks the arguments of the module "orama". A value of another type is converted only if that keeps its meaning.
import { system } from "orama:native";
import { decode } from "./bytes.js";

/** @param {string} message @param {new (message: string) => Error} Kind */
export const invalid = (message, Kind = TypeError) => Object.assign(new Kind(message), { code: "INVALID_ARGUMENT" });

/** Such as "Map" or "Object". @param {unknown} value */
export const typeOf = (value) => Object.prototype.toString.call(value).slice("[object ".length, -1);

/** Names a value in an error, without the content of a string or an object. @param {unknown} value */
export function described(value) {
  if (typeof value === "string" || typeof value === "function") return `a ${typeof value}`;
  if (typeof value === "bigint") return `the BigInt ${value}`;
  if (typeof value !== "object" || value === null) return String(value);
  const type = typeOf(value);
  return `${/^[AEIO]/.test(type) ? "an" : "a"} ${type}`;
}

/**
 * A key, a name or an ID. Numbers and objects with a text of their own, such as a URL, stand for that text.
 * @param {any} value
 * @param {string} what
 * @returns {string}
 */
export function text(value, what) {
  if (typeof value === "string") return value;
  const converted = ownText(value);
  if (converted === undefined) throw invalid(`${what} must be a string, not ${described(value)}`);
  return converted;
}

/** @param {any} value @returns {string | undefined} */
function ownText(value) {
  if (Number.isFinite(value) || typeof value === "bigint" || typeof value === "boolean") return `${value}`;
  if (value instanceof Uint8Array) return decode(value, true);
  if (Array.isArray(value)) return value.every((item) => ownText(item) !== undefined) ? `${value}` : undefined;
  if (typeof value === "string") return value;
  if (typeof value?.toString !== "function" || typeof value !== "object") return undefined;
  const converted = `${value}`;
  return converted === `[object ${typeOf(value)}]` ? undefined : converted;
}

/** Reads a number from a string or a BigInt. Any other value is returned as it is. @param {any} value */
export const numeric = (value) =>
  typeof value === "bigint" || (typeof value === "string" && value.trim()) ? Number(value) : value;

const { MAX_SAFE_INTEGER } = Number;
/** The host would take a larger number modulo 2^64. @param {number} value */
const isAmount = (value) => typeof value === "number" && value >= 0 && value <= MAX_SAFE_INTEGER;

/** An offset or a length. @param {any} value @param {string} what */
export function byteCount(value, what) {
  const count = numeric(value);
  if (!isAmount(count)) throw invalid(`${what} is a number of bytes, not ${described(count)}`, RangeError);
  return Math.trunc(count);
}

/** Rounds a TTL up to whole seconds, so that nothing expires early. 0 means no expiry. @param {any} ttl */
export function seconds(ttl = 0, what = "ttl") {
  if (!isAmount(ttl)) throw invalid(`${what} is a number of seconds, not ${described(ttl)}`, RangeError);
  return Math.ceil(ttl);
}

/** @param {bigint} value */
export const isInt64 = (value) => BigInt.asIntN(64, value) === value;

/** The step of a counter. @param {any} value @returns {number | bigint} */
export function integer(value) {
  if (Number.isSafeInteger(value) || (typeof value === "bigint" && isInt64(value))) return value;
  const number = typeof value === "boolean" ? Number(value) : numeric(value);
  if (Number.isSafeInteger(number)) return number;
  const Kind = typeof number === "number" ? RangeError : TypeError;
  throw invalid(`a counter is increased by a safe integer or a BigInt of 64 bits, not by ${described(value)}`, Kind);
}

const NO_OPTIONS = Object.freeze({});

/**
 * Checks an object of options.
 * @param {any} options Falsy for none, as in `isBrief && { ttl: 5 }`.
 * @param {string} call
 * @param {string[]} known
 * @returns {Record<string, any>}
 */
export function optionsOf(options, call, known) {
  if (!options) return NO_OPTIONS;
  if (!system.isPlainObject(options) && typeOf(options) !== "Object")
    throw invalid(`${call} takes an object with ${known.join(", ")}, not ${described(options)}`);
  for (const name in options) {
    if (name === known[0] || known.includes(name) || options[name] === undefined) continue;
    throw invalid(`${call} has no option "${name}", only ${known.join(", ")}`);
  }
  return options;
}

/**
 * Checks the argument after a call's last one. It may be the index that `map` passes, but no object of options.
 * @param {any} options
 * @param {string} call
 */
export function noOptions(options, call) {
  if (options === undefined || !system.isPlainObject(options)) return;
  for (const name in options) if (options[name] !== undefined) throw invalid(`${call} has no option "${name}"`);
}

const LIFETIME = ["ttl"];
/** @param {unknown} options @param {string} call */
export const ttlOf = (options, call) => (options ? optionsOf(options, call, LIFETIME).ttl : undefined);
