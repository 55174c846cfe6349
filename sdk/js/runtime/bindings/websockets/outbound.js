// `fetch` with `Upgrade: websocket`. The script gets one end of a pair, so it can accept the socket or return it. This
// file relays between the other end and the server.
import { host } from "orama:native";
import { decode } from "../../bytes.js";
import { waitUntil } from "../../loop.js";
import { Operation } from "../../operations.js";
import { fetchedResponse } from "../../response.js";
import { CLOSE, End, closePayload, readClose } from "./end.js";
import { PairedSocket } from "./socket.js";

/** The headers of one hop's handshake, which the host writes itself. */
const HANDSHAKE = /^(connection|upgrade|sec-websocket-(accept|extensions|key|version))$/i;
const [GOING_AWAY, TOO_BIG, INTERNAL] = [1001, 1009, 1011];

/**
 * @param {string} url
 * @param {string[][]} headers
 * @param {AbortSignal} [signal] Aborts the handshake.
 */
export async function fetchSocket(url, headers, signal) {
  const request = { url, headers: headers.filter(([name]) => !HANDSHAKE.test(name)) };
  const server = new Operation(host.websocket_start(JSON.stringify(request)));
  const abort = () => server.cancel();
  signal?.addEventListener("abort", abort);
  try {
    const frame = await server.next().catch((error) => Promise.reject(new TypeError(`fetch failed: ${error.message}`)));
    signal?.throwIfAborted();
    if (!frame) throw new TypeError("fetch failed: the WebSocket was closed before it was open");
    const head = JSON.parse(decode(frame.data));
    const [end, relayed] = End.pair();
    relayed.accept((kind, data) => sendToServer(server, relayed, kind, data));
    const relaying = receiveFromServer(server, relayed);
    // Otherwise the invocation could end with the script's last messages still in the pair.
    end.onSentClose = () => waitUntil(relaying);
    const lists = Object.fromEntries(Object.entries(head.headers).filter(([name]) => !HANDSHAKE.test(name)));
    const details = { statusText: "Switching Protocols", webSocket: new PairedSocket(end) };
    return fetchedResponse(url, 101, lists, null, details);
  } catch (error) {
    server.cancel();
    throw error;
  } finally {
    signal?.removeEventListener("abort", abort);
  }
}

/** @param {Operation} server @param {End} relayed @param {number} kind @param {Uint8Array} data */
function sendToServer(server, relayed, kind, data) {
  const isLost = kind === CLOSE && !readClose(data).wasClean;
  if (host.websocket_send(server.descriptor, kind, isLost ? closePayload(GOING_AWAY, "") : data)) return;
  server.cancel();
  relayed.close(closePayload(TOO_BIG, "the message exceeds 1 MiB, or the server reads too slowly"));
}

/** @param {Operation} server @param {End} relayed */
async function receiveFromServer(server, relayed) {
  try {
    for (let frame; !relayed.hasSentClose && (frame = await server.next()); ) {
      if (frame.kind === CLOSE) relayed.close(frame.data);
      else relayed.send(frame.kind, frame.data);
    }
  } catch {
    // The script learns of it from the Close below.
  }
  server.cancel();
  try {
    relayed.close(closePayload(INTERNAL, "the connection to the server was lost"));
  } finally {
    relayed.release();
  }
}
