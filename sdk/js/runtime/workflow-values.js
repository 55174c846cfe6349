// Converts the results and errors of steps to what the host stores, and back.
import { host } from "orama:native";
import { invalid } from "./arguments.js";
import { jsonEncoder, keepWhole } from "./encoder.js";
import { OramaError } from "./platform.js";
import { report } from "./report.js";
import { Response } from "./response.js";

const MESSAGE_MAX = 2000;
const DETAIL_MAX = 100;

/** @param {unknown} value */
export const json = (value) => JSON.stringify(value) ?? "null";

/** @param {any} error */
function detailsOf(error) {
  if (!(error instanceof Error)) return {};
  const { code, outcomeUnknown } = /** @type {{ code?: unknown, outcomeUnknown?: unknown }} */ (error);
  const name = error.name === "Error" ? error.constructor?.name : error.name;
  /** @param {unknown} value */
  const short = (value) => (typeof value === "string" ? value.slice(0, DETAIL_MAX).toWellFormed() : undefined);
  return {
    name: name === "Error" ? undefined : short(name),
    code: typeof code === "number" ? code : short(code),
    outcomeUnknown: outcomeUnknown === true || undefined,
  };
}

const toJson = jsonEncoder(function (key, value) {
  if (value instanceof Error) return { ...value, ...detailsOf(value), message: value.message };
  return keepWhole.call(this, key, value);
});

/** Throws for a result that JSON would lose. @param {unknown} result */
export function storedResult(result) {
  if (result instanceof Response) throw invalid("a step cannot store a Response: check it, and return its body");
  return toJson(result) || "null";
}

/** The payload of `fail`. @param {unknown} error */
export const storedDetails = (error) => json(detailsOf(error));

/**
 * Logs an error with its stack trace, and returns its message for the run's record.
 * @param {string} label
 * @param {any} error
 */
export function logged(label, error) {
  host.log_error(`${label}: ${report(error)}`);
  const text = typeof error === "string" ? error : error?.message;
  return (text && typeof text === "string" ? text : report(error)).slice(0, MESSAGE_MAX).toWellFormed();
}

/**
 * Builds the error that a failed step throws. It is the same in the first invocation and in every replay.
 * @param {{ error: string, details?: { name?: string, code?: string | number, outcomeUnknown?: boolean } }} response
 */
export function stepError({ error, details }) {
  const thrown = new OramaError(error, details?.code, details?.outcomeUnknown);
  if (details?.name) Object.defineProperty(thrown, "name", { value: details.name, configurable: true, writable: true });
  return thrown;
}
