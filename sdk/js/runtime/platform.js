// Shared by the parts of the module "orama": error classes, and the errors of host functions.
import { host } from "orama:native";
import { decode, parseJson } from "./bytes.js";

export class OramaError extends Error {
  static {
    OramaError.prototype.outcomeUnknown = false;
  }

  /** @param {string} [message] @param {any} [code] @param {boolean} [outcomeUnknown] */
  constructor(message, code, outcomeUnknown) {
    super(message);
    if (code) this.code = code;
    if (outcomeUnknown) this.outcomeUnknown = /** @type {boolean} */ (true);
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

/** The error of the latest host call, if it has failed. Call it at once, and only after an ambiguous result. */
export function lastError() {
  const bytes = host.last_error();
  if (!bytes) return undefined;
  const { message, code, outcome_unknown } = JSON.parse(decode(bytes));
  return new OramaError(message, code, outcome_unknown);
}

/** The error of a host call that has certainly failed. */
export const failureOfCall = () => lastError() ?? new OramaError("the node has given no reason", "INTERNAL");

/** @returns {never} */
export function throwLastError() {
  throw failureOfCall();
}

/**
 * Interprets a result that may mean either this value or a failure.
 * @template T
 * @param {T} value
 */
export function unlessFailed(value) {
  const error = lastError();
  if (error) throw error;
  return value;
}

/** The error in the JSON of a result. @param {{ error: string, code?: string, outcome_unknown?: boolean }} envelope */
export const errorIn = ({ error, code, outcome_unknown }) => new OramaError(error, code, outcome_unknown);

/** The error of a Web API or a binding whose host call has just failed. @param {string} problem */
export function withReason(problem) {
  const { message, code } = failureOfCall();
  return Object.assign(new Error(`${problem}: ${message}`), { code });
}

/** @param {Uint8Array | null} bytes The result of a host function that returns JSON unless it fails. */
export const parsed = (bytes) => parseJson(bytes ?? throwLastError());
export const textOf = (bytes) => (bytes ? decode(bytes) : undefined);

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
