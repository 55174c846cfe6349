// @ts-check
// Synchronous HTTP, because host functions block. A worker thread sends the request while this thread waits.
import { MessageChannel, Worker, receiveMessageOnPort } from "node:worker_threads";

/** @typedef {{ status: number, text: string } | { failure: string }} Outcome */

/** Longer than the worker's timeout, so it expires only if the worker has died. */
const WAIT_MS = 90_000;

const { port1: port, port2: workerPort } = new MessageChannel();
const isDone = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
new Worker(new URL("./request-worker.js", import.meta.url), {
  workerData: { port: workerPort, isDone },
  transferList: [workerPort],
  execArgv: [],
}).unref();

/**
 * Sends JSON and returns the response's JSON. Throws unless the request succeeds.
 * @param {string} method
 * @param {string} url
 * @param {string} token
 * @param {object} [body]
 */
export function request(method, url, token, body) {
  Atomics.store(isDone, 0, 0);
  port.postMessage({ method, url, token, body: JSON.stringify(body) });
  Atomics.wait(isDone, 0, 0, WAIT_MS);
  /** @type {Outcome} */
  const outcome = receiveMessageOnPort(port)?.message ?? { failure: "no response" };
  if ("failure" in outcome) throw new Error(`${method} ${url} failed: ${outcome.failure}`);
  if (outcome.status >= 300) throw new Error(`${method} ${url} returned ${outcome.status}: ${outcome.text}`);
  return JSON.parse(outcome.text);
}
