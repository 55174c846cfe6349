// The service worker syntax: listeners in place of a default export, and bindings as global variables.
// The engine loads this file only for such a script.
import { environment } from "./environment.js";
import { Event } from "./events.js";
import { addEventListener } from "./global-scope.js";
import { listenerHandlers } from "./handlers.js";

/** @type {Record<string, Set<any>>} */
const listeners = { fetch: new Set(), scheduled: new Set() };

class FetchEvent extends Event {}
globalThis.FetchEvent = FetchEvent;

/**
 * Calls the listeners until one responds. Unlike with `dispatchEvent`, an exception fails the invocation.
 * @param {string} type
 * @param {any} input The first argument of the handler with this name.
 * @param {object} context
 */
function dispatch(type, input, context) {
  let response;
  const respondWith = (/** @type {unknown} */ value) => {
    if (response) throw new DOMException("respondWith() has already been called", "InvalidStateError");
    response = Promise.resolve(value);
  };
  const event = type === "fetch" ? new FetchEvent(type) : new Event(type);
  Object.assign(event, context, type === "fetch" ? { request: input, respondWith } : input);
  const results = [];
  for (const listener of listeners[type]) {
    results.push(typeof listener === "function" ? listener(event) : listener.handleEvent(event));
    if (response) return response;
  }
  return Promise.all(results).then(() => {
    if (type !== "fetch" || response) return response;
    throw new Error("no fetch listener called respondWith(), and there is no origin server to fall back to");
  });
}

/** @type {(type: string, listener: unknown, options: unknown) => void} */
globalThis.addEventListener = (type, listener, options) => {
  if (!Object.hasOwn(listeners, type)) return addEventListener(type, listener, options);
  listeners[type].add(listener);
  listenerHandlers[type] = (input, _, context) => dispatch(type, input, context);
};

// The names of secrets are unknown when the snapshot is taken, so they are looked up on use.
const bindings = new Proxy(
  {},
  { get: (_, name) => Reflect.get(environment, name), has: (_, name) => name in environment },
);
Object.setPrototypeOf(globalThis, bindings);
