// @ts-check
// The worker thread of blocking-request.js. A test's mocks of `fetch` and of timers do not reach it.
import { workerData } from "node:worker_threads";

const TIMEOUT_MS = 60_000;
/** @type {{ port: import("node:worker_threads").MessagePort, isDone: Int32Array }} */
const { port, isDone } = workerData;

port.on("message", async ({ method, url, token, body }) => {
  try {
    const headers = { Authorization: `Bearer ${token}`, "Content-Type": "application/json" };
    const response = await fetch(url, { method, headers, body, signal: AbortSignal.timeout(TIMEOUT_MS) });
    port.postMessage({ status: response.status, text: await response.text() });
  } catch (error) {
    port.postMessage({ failure: `${(error instanceof Error && error.cause) || error}` });
  }
  Atomics.store(isDone, 0, 1);
  Atomics.notify(isDone, 0);
});
