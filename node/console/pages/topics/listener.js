// The live messages of a topic. Memory and drawing are bounded, however fast they arrive.
import { badge, button, card, empty, errorState, fill, format, grid, h, hasSelection, sleep, text } from "../../ui.js";

/** @typedef {{ data: string, timestamp: number, type?: string }} Message `type` marks a presence event */

const KEPT = 100;
const DRAW_MILLIS = 250;

/** The message as text, or in hexadecimal if it is binary. @param {Message} message */
function content({ data }) {
  const bytes = Uint8Array.fromBase64(data);
  try {
    return text(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch {
    return [badge("binary"), " ", text(bytes.toHex())];
  }
}

/** @type {Column<Message>[]} */
const COLUMNS = [
  // Presence events have their time in seconds.
  {
    title: "Time",
    cell: ({ timestamp, type }) => h("span.mono.muted", format.clock(type ? timestamp * 1000 : timestamp)),
  },
  { title: "Message", class: "wide", cell: (message) => h("span.mono", content(message)) },
  {
    title: "Size",
    class: "number optional",
    cell: ({ data }) => format.bytes(Math.floor((data.replace(/=+$/, "").length * 3) / 4)),
  },
];

/** @param {View} view @param {string} topic */
export function listener(view, topic) {
  /** Messages that are not drawn yet, oldest first. @type {Message[]} */
  const waiting = [];
  let [received, dropped, isPaused] = [0, 0, false];
  const [state, counts] = [h("span", { role: "status" }, badge("Connecting")), h("span.muted")];
  const messages = grid("Messages", COLUMNS, []);
  messages.classList.add("messages");
  const rows = /** @type {HTMLTableSectionElement} */ (messages.querySelector("tbody"));
  const nothing = empty(
    "No messages yet",
    "Messages appear when they are published, here or by a function. Earlier messages are not stored.",
  );
  const body = h("div.flush", nothing);

  /** @param {MessageEvent<string>} event */
  function receive({ data }) {
    const frame = JSON.parse(data);
    if (frame._orama === "pubsub.dropped") dropped += frame.count;
    if (frame.data === undefined) return;
    received++;
    if (waiting.push(frame) > KEPT) waiting.shift();
  }

  /** Resolves when the connection is lost. */
  async function connect() {
    // A browser does not say why a WebSocket failed. This request reports an invalid topic or a revoked key.
    await view.api.get("/v1/pubsub/presence", { topic });
    const socket = view.api.socket("/v1/pubsub/ws", { topic });
    socket.onmessage = receive;
    socket.onopen = () => fill(state, badge("Listening", "good"));
    await new Promise((done) => (socket.onclose = done));
  }

  async function listen() {
    while (!view.signal.aborted) {
      await connect().catch((error) => {
        if (error.status && error.status < 500 && error.status !== 429) throw error;
      });
      fill(state, badge("Reconnecting: messages are missed", "warn"));
      await sleep(1000);
    }
  }
  listen().catch((error) => (fill(state, badge("Disconnected", "bad")), fill(body, errorState(error, view.reload))));

  view.every(DRAW_MILLIS, () => {
    const summary = [
      `${format.number(received)} received`,
      received > KEPT && `newest ${KEPT} shown`,
      dropped && `${format.number(dropped)} dropped`,
    ];
    counts.textContent = summary.filter(Boolean).join(", ");
    if (!waiting.length || isPaused || hasSelection(rows)) return;
    rows.prepend(...grid("", COLUMNS, waiting.splice(0).reverse()).querySelectorAll("tbody tr"));
    while (rows.rows.length > KEPT) rows.deleteRow(-1);
    if (nothing.isConnected) fill(body, messages);
  });

  const pause = button("Pause", () => fill(pause, (isPaused = !isPaused) ? "Resume" : "Pause"), { kind: "small" });
  const clear = button("Clear", () => (fill(rows), fill(body, nothing), (received = dropped = waiting.length = 0)), {
    kind: "small",
  });
  return card(["Messages ", state], body, [counts, pause, clear]);
}
