// `ctx`, the first argument of an object's constructor.
import { host } from "orama:native";
import { ownExports } from "../../handlers.js";
import { waitUntil } from "../../loop.js";
import { HibernationApi } from "../websockets/hibernation.js";
import { abort, blockConcurrencyWhile } from "./event-loop.js";
import { DurableObjectId } from "./id.js";
import { createStorage } from "./storage.js";
import { KEEP_DELETE_ALL, NO_ALARM_RETRY, hasAwaitedDeleteAll } from "./turn.js";

/** @type {(feature: string) => never} */
function unsupported(feature) {
  throw new Error(`${feature} of Durable Objects are not supported on Orama`);
}

export class DurableObjectState extends HibernationApi {
  /**
   * @param {{ id: string, name: string | null }} self
   * @param {() => boolean} lacksAlarmHandler
   */
  constructor({ id, name }, lacksAlarmHandler) {
    super();
    this.id = new DurableObjectId(id, name ?? undefined);
    this.storage = createStorage({ blockConcurrencyWhile, abort, lacksAlarmHandler });
    this.props = {};
  }

  get exports() {
    return ownExports;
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

  /** @param {unknown} [reason] @param {{ retryAlarm?: boolean }} [options] */
  abort(reason = "Application called abort() to reset Durable Object.", options = undefined) {
    const error = new Error(`${reason}`);
    if (options?.retryAlarm === false) host.durable_transaction(NO_ALARM_RETRY);
    if (hasAwaitedDeleteAll) host.durable_transaction(KEEP_DELETE_ALL);
    abort(error);
  }

  get [Symbol.toStringTag]() {
    return "DurableObjectState";
  }
}
