// Requests and a WebSocket that continue through restarts, deploys and bad networks.

const REQUEST_TIMEOUT_MS = 20_000;
const HEARTBEAT_MS = 15_000;
/** With any other status, a request may or may not have had its effect. */
const FINAL_STATUSES = [200, 400, 404, 409];

/**
 * Waits longer after each failure. The delay is random, so that the pages do not all return at once.
 * @param {number} failures
 */
function backOff(failures) {
  const limit = Math.min(250 * 2 ** failures, 5000);
  return new Promise((resolve) => setTimeout(resolve, limit * (0.5 + Math.random() / 2)));
}

/**
 * Repeats a request until it gets a final response. The request must be idempotent.
 * @param {string} path
 * @param {RequestInit} [options]
 * @returns {Promise<{ ok: boolean, body: any }>}
 */
export async function request(path, options) {
  for (let failures = 0; ; failures++) {
    try {
      const response = await fetch(path, { ...options, signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) });
      if (FINAL_STATUSES.includes(response.status)) return { ok: response.ok, body: await response.json() };
    } catch {
      // The request or its response was lost.
    }
    await backOff(failures);
  }
}

/**
 * Keeps a WebSocket open for as long as the page is.
 * @param {string} path
 * @param {(message: any) => void} onMessage
 * @param {() => void} onDisconnect
 */
export async function stayConnected(path, onMessage, onDisconnect) {
  for (let failures = 0; ; failures++) {
    await listen(path, (message) => {
      failures = 0;
      onMessage(message);
    });
    onDisconnect();
    await backOff(failures);
  }
}

/**
 * Opens a WebSocket, and resolves when it has closed or gone silent.
 * @param {string} path
 * @param {(message: any) => void} onMessage
 * @returns {Promise<void>}
 */
function listen(path, onMessage) {
  return new Promise((resolve) => {
    const socket = new WebSocket(location.origin.replace("http", "ws") + path);
    let isAlive = false;
    // A browser can take minutes to notice by itself that a connection is dead.
    const heartbeat = setInterval(() => {
      if (!isAlive) return end();
      isAlive = false;
      socket.send("ping");
    }, HEARTBEAT_MS);

    function end() {
      clearInterval(heartbeat);
      socket.close();
      resolve();
    }

    socket.onclose = end;
    socket.onmessage = ({ data }) => {
      isAlive = true;
      if (data !== "pong") onMessage(JSON.parse(data));
    };
  });
}
