// The output gate seals the open turn before a host function that blocks. So an object calls those between its turns.
import { host } from "orama:native";
import { finishWrites } from "../../sql-queue.js";

/** These return promises in an object. All others that it can reach are exempt from the gate, or called by `later`. */
const DEFERRED = /** @type {const} */ ([
  "cache_delete",
  "cache_get",
  "cache_incr_by",
  "cache_incr_ttl",
  "cache_put",
  "cache_put_if_absent",
  "durable_request",
  "ephemeral_state_clear",
  "ephemeral_state_list",
  "ephemeral_state_set",
  "issue_token",
  "pubsub_publish",
  "pubsub_publish_batch",
  "push_send_v2",
  "storage_delete",
  "storage_get",
  "storage_put",
  "storage_size",
  "storage_url",
  "ws_broadcast",
  "ws_pubsub_bridge",
  "ws_pubsub_unbridge",
  "ws_send_as",
  // It does not block, but must not overtake earlier SQL writes.
  "function_invoke_start",
]);

/** @param {import("../../operations.js").ObjectLoop["later"]} later */
export function deferBlockingCalls(later) {
  /** @param {Function} call @param {unknown[]} args */
  function callAfterWrites(call, ...args) {
    finishWrites();
    return call(...args);
  }
  for (const name of DEFERRED) {
    const call = host[name];
    /** @type {any} */ (host)[name] = (/** @type {unknown[]} */ ...args) => later(callAfterWrites, call, ...args);
  }
}
