// @ts-check
// `orama:native` for Node.js. The platform's services are forwarded to the node, and the invocation is simulated.
import { isUtf8 } from "node:buffer";
import { randomFillSync, randomUUID } from "node:crypto";
import "./polyfills.js";
import { request } from "./blocking-request.js";
import { FORWARDED } from "./forwarded-calls.js";

/** @typedef {string | Uint8Array} Data */
/** @typedef {{ subject: string, claims?: Record<string, string> }} Caller */

/** The state of the current test file. setup.js and test.js write it. */
export const invocation = {
  url: "",
  key: "",
  requestId: randomUUID(),
  /** @type {Record<string, string | undefined>} */
  vars: {},
  /** @type {Record<string, string | undefined>} */
  secrets: {},
  /** @type {Caller | undefined} */
  caller: undefined,
};

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
/** Like the engine, returns null for an empty result. @param {string | undefined} text */
const bytesOrNull = (text) => (text ? encoder.encode(text) : null);
/** @param {Record<string, string | undefined>} values @param {string} name */
const lookUp = (values, name) => bytesOrNull(Object.hasOwn(values, name) ? values[name] : undefined);

/** @type {object | undefined} The result of `last_error`. Calls block, so each thread has one at a time. */
let lastError;

/** @param {number | bigint} value */
function exact(value) {
  const number = Math.trunc(Number(value));
  if (Number.isSafeInteger(number)) return number;
  throw new RangeError("an integer beyond 2^53 is not available in unit tests");
}

/**
 * @param {string} name
 * @param {(Data | number | bigint)[]} args
 * @returns {{ bytes: string, number: number }}
 */
function callOnNode(name, args) {
  const data = args.filter((arg) => typeof arg === "string" || typeof arg === "object");
  const bytes = data.map((item) => Buffer.from(item).toString("base64"));
  const numbers = args.filter((arg) => typeof arg === "number" || typeof arg === "bigint").map(exact);
  const result = request("POST", `${invocation.url}/v1/host-calls`, invocation.key, { function: name, bytes, numbers });
  if (result.warning) console.warn(result.warning);
  lastError = result.last_error ?? undefined;
  return result;
}

/** @type {Record<string, (...args: never[]) => unknown>} */
const simulated = {
  get_env: (name) => lookUp(invocation.vars, name),
  get_secret: (name) => lookUp(invocation.secrets, name),
  /** @param {string} names Separated by NUL. Empty for all. */
  find_env(names) {
    const found = Object.entries({ secret: invocation.secrets, variable: invocation.vars })
      .flatMap(([kind, values]) => Object.keys(values).map((name) => values[name] !== undefined && [name, kind]))
      .filter((entry) => entry !== false)
      .filter(([name]) => names === "" || names.split("\0").includes(name));
    return found.length > 0 ? bytesOrNull(JSON.stringify(Object.fromEntries(found))) : null;
  },
  get_request_id: () => bytesOrNull(invocation.requestId),
  get_caller_wallet: () => bytesOrNull(invocation.caller?.subject),
  get_caller_jwt_subject: () => bytesOrNull(invocation.caller?.subject),
  get_caller_claim: (name) => lookUp(invocation.caller?.claims ?? {}, name),
  get_ws_client_id: () => null,
};

/** @type {Record<string, (...args: never[]) => unknown>} */
const hostFunctions = {
  last_error: () => bytesOrNull(JSON.stringify(lastError)),
  log_info: (message) => console.log(message),
  log_warn: (message) => console.warn(message),
  log_error: (message) => console.error(message),
  log_handler_failure: (message) => console.error(message),
};
for (const [name, call] of Object.entries(simulated)) {
  hostFunctions[name] = (...args) => {
    lastError = undefined;
    return call(...args);
  };
}
for (const [name, result] of Object.entries(FORWARDED)) {
  hostFunctions[name] = (...args) => {
    const { bytes, number } = callOnNode(name, args);
    if (result === "number") return exact(number);
    return bytes ? new Uint8Array(Buffer.from(bytes, "base64")) : null;
  };
}

/** @type {[RegExp, string][]} The features behind the host functions that need a deployed function. */
const FEATURES = [
  [/^function_invoke/, "invoking a function"],
  [/^durable_request/, "a workflow, a queue or a scheduled invocation"],
  [/^durable_/, "a Durable Object"],
  [/^service_/, "a service binding"],
  [/^object_/, "KV, R2 or a file over 32 MiB"],
  [/^(ws|websocket|ephemeral)_/, "a WebSocket"],
  [/^push_/, "a push notification"],
  [/^assets_/, "the assets binding"],
];

/**
 * Adds a function that throws for every other name.
 * @param {Record<string, unknown>} functions
 */
function withClearErrors(functions) {
  const unavailable = (/** @type {string} */ name) => () => {
    const feature = FEATURES.find(([pattern]) => pattern.test(name))?.[1] ?? name;
    throw new Error(
      `${feature} is not available in unit tests: mock it, or deploy to \`orama dev\` and test over HTTP`,
    );
  };
  return new Proxy(functions, { get: (_, name) => functions[String(name)] ?? unavailable(String(name)) });
}

const toObject = (/** @type {string[]} */ names, /** @type {unknown[]} */ values) =>
  Object.fromEntries(names.map((name, at) => [name, values[at]]));

/** @param {Uint8Array} bytes @param {Function} [toBytes] */
function parseEnvelope(bytes, toBytes) {
  const json = decoder.decode(bytes);
  if (!toBytes) return JSON.parse(json);
  const isLarge = (/** @type {string} */ token) => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
  const marked = json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|[\d.e+-]+/g, (token) =>
    isLarge(token) ? `{"integer":"${token}"}` : token,
  );
  return JSON.parse(marked, function (_, value) {
    // A row is in an array, and may have columns of these names.
    if (Array.isArray(this)) return value;
    if (value?.integer !== undefined) return BigInt(value.integer);
    return value?.blob === undefined ? value : toBytes(value);
  });
}

export const host = withClearErrors(hostFunctions);
export const sqlite = withClearErrors({});
export const system = withClearErrors({
  encode: (/** @type {string} */ text) => encoder.encode(text),
  decode: (/** @type {Uint8Array} */ bytes, strictly = false) =>
    strictly && !isUtf8(bytes) ? undefined : decoder.decode(bytes),
  lowerToken: (/** @type {string} */ text) => (/^[\w!#$%&'*+.^`|~-]+$/.test(text) ? text.toLowerCase() : undefined),
  isHeaderValue: (/** @type {string} */ text) => !/[\0\r\n\u0100-\uffff]|^[ \t]|[ \t]$/.test(text),
  parseEnvelope,
  hasLongInteger: (/** @type {Uint8Array} */ bytes) => /[^\d.]\d{16}/.test(` ${decoder.decode(bytes)}`),
  isPlainObject: (/** @type {unknown} */ value) =>
    typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype,
  stringify: (/** @type {unknown} */ value, /** @type {Function} */ fallback) => fallback(value) ?? "",
  toObject,
  toObjects(/** @type {string[]} */ names, /** @type {any[]} */ rows) {
    for (let at = 0; at < rows.length; at++) rows[at] = toObject(names, rows[at]);
  },
  toNumbers: (/** @type {Uint8Array} */ bytes) => Array.from(bytes),
  fill: randomFillSync,
  now: () => performance.now(),
  atTopLevel: () => false,
  context: () => undefined,
});
