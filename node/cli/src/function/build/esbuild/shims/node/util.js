// The runtime's `node:util`, and the rest from unenv.
import { isDeepEqual } from "deep-equal:";
import { MIMEParams, MIMEType } from "mime:";
import own from "node:util";
import original from "unenv/node/util";

export {
  callbackify,
  debuglog,
  deprecate,
  format,
  formatWithOptions,
  inherits,
  inspect,
  promisify,
  types,
} from "node:util";
export * from "unenv/node/util";
export { MIMEParams, MIMEType };

// biome-ignore lint/suspicious/noControlCharactersInRegex: these begin and end a terminal's commands.
const TERMINAL_COMMAND = /(?:\x1b\[|\x9b)[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)/g;

export const debug = own.debuglog;
export const _extend = Object.assign;
export const isObject = (/** @type {unknown} */ value) => typeof value === "object" && value !== null;
export const isBuffer = (/** @type {unknown} */ value) => Buffer.isBuffer(value);
export const toUSVString = (/** @type {unknown} */ value) => `${value}`.toWellFormed();
export const stripVTControlCharacters = (/** @type {string} */ text) => text.replace(TERMINAL_COMMAND, "");
/** @type {(a: unknown, b: unknown) => boolean} */
export const isDeepStrictEqual = (a, b) => isDeepEqual(a, b, true);
/** @type {(format: unknown, text: string) => string} As in Node when its output is no terminal. */
export const styleText = (_format, text) => text;

/** @param {AbortSignal} signal */
export async function aborted(signal) {
  if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
}

export default {
  ...original,
  ...own,
  ...{ MIMEParams, MIMEType, _extend, aborted, debug, isBuffer, isDeepStrictEqual, isObject },
  ...{ stripVTControlCharacters, styleText, toUSVString },
};
