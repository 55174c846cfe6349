// A Go or Rust object that waits for this one takes no event meanwhile. The host rejects a call back into it, but must
// be told from which event the call descends.
import { system } from "orama:native";
import { callIn } from "../../async-context.js";

/** The key of the event's id in the async context. */
const EVENT = {};

/**
 * Runs the handler of an event that has a call chain.
 * @param {number} id
 * @param {() => void} handler
 */
export function runInChain(id, handler) {
  callIn(new Map([[EVENT, id]]), handler, undefined, []);
}

/** The field `event` of a call's request, with a leading comma, or nothing outside a chain. */
export function chainField() {
  const id = system.context()?.get(EVENT);
  return id === undefined ? "" : `,"event":${id}`;
}
