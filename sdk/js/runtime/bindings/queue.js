// The producer binding of a queue.
import { inObject } from "../operations.js";
import { OramaError } from "../platform.js";
import { afterWrites } from "../sql-queue.js";
import { serialize } from "./queue-body.js";

/** @typedef {{ contentType?: string, delaySeconds?: number }} Options */

/** @param {{ queue: string, delay?: number, contentType?: string }} options */
export default function producer({ queue, delay, contentType }) {
  /** @param {Iterable<Options & { body: unknown }>} batch @param {Options} [options] */
  function requestOf(batch, options) {
    const messages = [...batch].map((message) => {
      const seconds = Math.trunc(message.delaySeconds ?? options?.delaySeconds ?? delay ?? 0) || 0;
      if (seconds < 0) throw new Error("Queue send failed: delaySeconds cannot be negative");
      return [serialize(message.body, message.contentType ?? contentType ?? "json"), seconds];
    });
    if (messages.length === 0) throw new TypeError("sendBatch needs at least one message");
    return JSON.stringify({ op: "send", queue, messages });
  }
  /** @param {Iterable<Options & { body: unknown }>} batch @param {Options} [options] */
  async function sendBatch(batch, options) {
    const request = requestOf(batch, options);
    try {
      const result = afterWrites().durable_request(request, "");
      if (inObject) await result;
    } catch (error) {
      throw error instanceof OramaError ? new Error(`Queue send failed: ${error.message}`) : error;
    }
  }
  const binding = {
    /** @param {unknown} body @param {Options} [options] */
    send: (body, options) => sendBatch([{ ...options, body }]),
    sendBatch,
  };
  // For `commitWith`.
  return Object.defineProperty(binding, Symbol.for("orama.sendRequest"), {
    /** @param {unknown} body @param {Options} [options] */
    value: (body, options) => requestOf([{ ...options, body }]),
  });
}
