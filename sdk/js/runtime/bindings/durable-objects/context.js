// `ctx`, the first argument of an object's constructor.
import { objectClasses } from "../../declared.js";
import { waitUntil } from "../../loop.js";
import { abort, blockConcurrencyWhile } from "./event-loop.js";
import { DurableObjectId } from "./id.js";
import { durableObjects } from "./namespace.js";
import { createStorage } from "./storage.js";

/** @type {(feature: string) => never} */
function unsupported(feature) {
  throw new Error(`${feature} of Durable Objects are not supported on Orama`);
}

export class DurableObjectState {
  /** @type {Record<string, unknown> | undefined} */
  #exports;

  /**
   * @param {{ id: string, name: string | null }} self
   * @param {() => boolean} lacksAlarmHandler
   */
  constructor({ id, name }, lacksAlarmHandler) {
    this.id = new DurableObjectId(id, name ?? undefined);
    this.storage = createStorage({ blockConcurrencyWhile, abort, lacksAlarmHandler });
    this.props = {};
  }

  /** The namespace of each class that the script exports. */
  get exports() {
    return (this.#exports ??= Object.fromEntries(
      objectClasses.map((name) => [name, durableObjects({ function: null, class: name })]),
    ));
  }

  // Libraries read these two to detect the features, so only using them throws.
  get facets() {
    const use = () => unsupported("Facets");
    return { get: use, abort: use, delete: use, clone: use };
  }

  get container() {
    return new Proxy({}, { get: (_, name) => (typeof name === "string" ? unsupported("Containers") : undefined) });
  }

  /** @param {unknown} promise */
  waitUntil(promise) {
    waitUntil(promise);
  }

  /** @param {() => unknown} callback */
  blockConcurrencyWhile(callback) {
    return blockConcurrencyWhile(callback);
  }

  /** @param {unknown} [reason] */
  abort(reason = "Application called abort() to reset Durable Object.") {
    abort(new Error(`${reason}`));
  }

  getWebSockets() {
    return [];
  }

  get [Symbol.toStringTag]() {
    return "DurableObjectState";
  }
}

for (const name of [
  "acceptWebSocket",
  "getTags",
  "getWebSocketAutoResponse",
  "setWebSocketAutoResponse",
  "getWebSocketAutoResponseTimestamp",
  "getHibernatableWebSocketEventTimeout",
  "setHibernatableWebSocketEventTimeout",
]) {
  const value = () => unsupported("WebSockets");
  Object.defineProperty(DurableObjectState.prototype, name, { value, writable: true, configurable: true });
}
