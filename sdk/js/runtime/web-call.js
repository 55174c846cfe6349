// Calls the algorithms that the node implements natively (actors/web). They also work at the top level.
import { host, system } from "orama:native";

const ERRORS = { TypeError, RangeError };

/**
 * Runs an operation such as "url.parse", and returns its result.
 * @param {string} operation
 * @param {unknown} [options] any JSON value
 * @param {string | Uint8Array} [first]
 * @param {string | Uint8Array} [second]
 */
export function webCall(operation, options, first = "", second = "") {
  const length = host.web_call(operation, options === undefined ? "" : JSON.stringify(options), first, second);
  const result = new Uint8Array(Math.abs(length));
  host.web_result(result);
  if (length >= 0) return result;
  const text = system.decode(result);
  const colon = text.indexOf(": ");
  const [name, message] = [text.slice(0, colon), text.slice(colon + 2)];
  throw name in ERRORS ? new ERRORS[name](message) : new DOMException(message, name);
}

/** @type {(...args: Parameters<typeof webCall>) => string} */
export const webText = (operation, options, first, second) => system.decode(webCall(operation, options, first, second));

/** @type {(...args: Parameters<typeof webCall>) => any} */
export const webJson = (operation, options, first, second) => JSON.parse(webText(operation, options, first, second));
