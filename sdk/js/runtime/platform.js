// Shared by the parts of the module "orama": error classes, and conversion of values for host functions.
import { bytesOf, decode, isBinary } from "./bytes.js";

export class OramaError extends Error {
  constructor(message, code) {
    super(message);
    if (code) this.code = code;
  }

  get name() {
    return "OramaError";
  }
}

export class NonRetryableError extends Error {
  /** @param {string} [message] @param {string | ErrorOptions} [options] On Cloudflare, this is the error's name. */
  constructor(message, options) {
    super(message, typeof options === "string" ? undefined : options);
    if (typeof options === "string") this.name = options;
  }

  set name(value) {
    Object.defineProperty(this, "name", { value, writable: true, configurable: true });
  }

  get name() {
    return "NonRetryableError";
  }

  /** Also matches the `OramaError` that a failed step throws under this class's name. @param {any} value */
  static [Symbol.hasInstance](value) {
    // biome-ignore-start lint/complexity/noThisInStatic: it may be a subclass.
    if (Object.prototype.isPrototypeOf.call(this.prototype, value)) return true;
    return this === NonRetryableError && value instanceof OramaError && value.name === "NonRetryableError";
    // biome-ignore-end lint/complexity/noThisInStatic: as above.
  }
}

/** An expected failure, whose status and message are returned to the caller. */
export class Failure extends Error {
  constructor(status, message) {
    if (!(Number.isInteger(status) && status >= 400 && status <= 599))
      throw new RangeError("the status of a failure is from 400 to 599");
    super(message);
    this.status = status;
  }
}

/** @returns {never} */
export function fail(status, message) {
  throw new Failure(status, message);
}

/** Returns the result of a host function, or throws if it signals a failure. */
export function done(operation, result) {
  if (!result) throw new OramaError(`${operation} was refused; the log has the reason`);
  return result;
}

export const parsed = (operation, bytes) => JSON.parse(decode(done(operation, bytes)));
export const textOf = (bytes) => (bytes ? decode(bytes) : undefined);

/** Passes bytes through, and serializes everything else as JSON. */
export const jsonOrBytes = (value) => (isBinary(value) ? bytesOf(value) : (JSON.stringify(value) ?? ""));
/** Like `jsonOrBytes`, but also passes strings through. */
export const payload = (value) => (typeof value === "string" ? value : jsonOrBytes(value));

/** Converts bytes to the requested form. */
export function readAs(form, bytes) {
  if (form === "bytes") return bytes;
  if (form === "text") return decode(bytes);
  if (form === "json") return bytes.length > 0 ? JSON.parse(decode(bytes)) : undefined;
  throw new TypeError(`a value is read as "text", "json" or "bytes", not as ${form}`);
}

/** Rounds a TTL up to whole seconds, so that nothing expires early. 0 means no expiry. */
export function seconds(ttl = 0) {
  if (!(Number.isFinite(ttl) && ttl >= 0)) throw new RangeError(`ttl is a number of seconds, not ${ttl}`);
  return Math.ceil(ttl);
}

/** A duration for the host: a string such as "3d" as it is, and a number as seconds. */
export const duration = (value) => (typeof value === "number" ? `${Math.round(value * 1000)}ms` : value);

/**
 * A class that can be imported and extended, since libraries do that for optional features, but not instantiated.
 * @param {string} name
 * @param {string} alternative
 */
export const absent = (name, alternative) =>
  class {
    constructor() {
      throw new Error(`${name} is not available on Orama: ${alternative}`);
    }
  };
