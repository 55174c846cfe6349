// @ts-check
// The socket to the router. It reconnects, and repeats each request until it has a reply.
import { signIn } from "./wallet.js";

const REPEAT_MS = 3000;
const PING_MS = 25_000;

/** @type {WebSocket | undefined} */
let socket;
/** @type {Map<string, (reply: { result?: unknown, error?: string }) => void>} */
const waiting = new Map();

/** @param {object} frame */
export function send(frame) {
  if (socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify(frame));
}

/** @param {object} fields @returns {Promise<any>} */
export async function request(fields) {
  const frame = { ...fields, id: crypto.randomUUID() };
  send(frame);
  const repeating = setInterval(send, REPEAT_MS, frame);
  const { result, error } = await new Promise((resolve) => waiting.set(frame.id, resolve));
  clearInterval(repeating);
  waiting.delete(frame.id);
  if (error) throw new Error(error);
  return result;
}

/**
 * Resolves when the connection is lost.
 * @param {() => void} onOpen
 * @param {(frame: any) => void} onFrame gets the frames that are not replies
 */
export async function connect(onOpen, onFrame) {
  const opened = new WebSocket(`/v1/functions/router/ws?token=${await signIn()}`);
  let isAlive = false;
  socket = opened;
  opened.onopen = onOpen;
  opened.onmessage = ({ data }) => {
    isAlive = true;
    if (data === "pong") return;
    const frame = JSON.parse(data);
    if ("reply" in frame) waiting.get(frame.reply)?.(frame);
    else onFrame(frame);
  };
  let pings;
  await new Promise((lost) => {
    opened.onclose = lost;
    // A browser does not notice a dead network by itself. The node answers these pings without running the function.
    pings = setInterval(() => {
      if (isAlive) opened.send("ping");
      else lost(undefined);
      isAlive = false;
    }, PING_MS);
  });
  clearInterval(pings);
  opened.close();
}
