// The output gate seals the open turn before a host function that blocks. So an object calls those between its turns.
import { calls } from "../../host-calls.js";
import { finishWrites } from "../../sql-queue.js";
import { DEFERRED } from "./deferred-calls.js";

/** @param {import("../../operations.js").ObjectLoop["later"]} later */
export function deferBlockingCalls(later) {
  /** @param {Function} call @param {unknown[]} args */
  function callAfterWrites(call, ...args) {
    finishWrites();
    return call(...args);
  }
  for (const name of DEFERRED) {
    const call = calls[name];
    /** @type {any} */ (calls)[name] = (/** @type {unknown[]} */ ...args) => later(callAfterWrites, call, ...args);
  }
}
