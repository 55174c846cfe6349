// Calls the `queue` handler with a batch, and reports which messages to retry.
import { decode } from "../bytes.js";
import { settle, settleAll } from "../loop.js";
import { logged } from "../workflow-values.js";
import { deserialize } from "./queue-body.js";

/** @typedef {{ delaySeconds?: number }} Options */

/**
 * Returns the report for the node, on a line of its own.
 * @param {Uint8Array} input
 * @param {(batch: object) => unknown} handler
 */
export default function consumeQueue(input, handler) {
  /** @type {{ queue: string, messages: { id: string, timestamp: number, attempts: number, body: string }[] }} */
  const { queue, messages } = JSON.parse(decode(input));
  const all = messages.map(({ id }) => id);
  const acknowledged = new Set();
  /** @type {Record<string, number | null>} The delay of each message to retry, if the handler has set one. */
  const retries = {};
  // The first call of `ack` or `retry` decides for a message.
  const ack = (/** @type {string[]} */ ids) => () => {
    for (const id of ids) if (!(id in retries)) acknowledged.add(id);
  };
  const retry = (/** @type {string[]} */ ids) => (/** @type {Options=} */ options) => {
    const delay = Math.min(Math.max(Math.trunc(options?.delaySeconds ?? NaN), 0), 2 ** 31);
    for (const id of ids) if (!acknowledged.has(id)) retries[id] ??= Number.isNaN(delay) ? null : delay;
  };
  const delivered = messages.map(({ id, timestamp, attempts, body }) => {
    const fields = { id, timestamp: new Date(timestamp), body: deserialize(body), attempts };
    return Object.setPrototypeOf(fields, { ack: ack([id]), retry: retry([id]) });
  });
  let error = "the handler asked for a retry";
  try {
    settleAll(handler({ queue, messages: delivered, ackAll: ack(all), retryAll: retry(all) }));
  } catch (reason) {
    // A failed invocation has no output, so it fails only if there is no decision to report.
    if (acknowledged.size === 0 && Object.keys(retries).length === 0) throw reason;
    error = logged("the queue handler failed", reason);
    settle();
    retry(all)({});
  }
  return `\n${JSON.stringify({ retries, error })}`;
}
