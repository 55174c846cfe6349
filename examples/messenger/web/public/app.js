// @ts-check
import { address, signIn } from "./wallet.js";

/** @typedef {{ sender: string, recipient: string, text: string }} Message */

const element = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const say = (/** @type {string} */ text) => (element("status").textContent = text);
const form = document.forms[0];
/** Messages are sent again until they are stored. @type {Map<string, object>} */
const unconfirmed = new Map();
/** @type {WebSocket | undefined} */
let socket;

/** @param {object} request */
function send(request) {
  if (socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify(request));
}

/** @param {Message} message */
function item({ sender, recipient, text }) {
  const textContent = `${sender === address ? `To ${recipient}` : sender}: ${text}`;
  return Object.assign(document.createElement("li"), { textContent });
}

/** @param {MessageEvent<string>} event */
function receive({ data }) {
  const frame = JSON.parse(data);
  unconfirmed.delete(frame.stored ?? frame.rejected);
  if (frame._orama) say(frame._orama === "ephemeral.set" ? `${frame.key} is typing…` : "Connected");
  else if (frame.history) element("messages").replaceChildren(...frame.history.reverse().map(item));
  else if (frame.stored) send({ op: "history" });
  else if (frame.rejected) say("That is not an address.");
  else if (frame.sender) element("messages").append(item(frame));
}

/** Resolves when the connection closes. */
async function connect() {
  const opened = new WebSocket(`/v1/functions/router/ws?token=${await signIn()}`);
  socket = opened;
  opened.onmessage = receive;
  opened.onopen = () => {
    say("Connected");
    send({ op: "history" });
  };
  await new Promise((closed) => (opened.onclose = closed));
  say("Reconnecting…");
}

form.text.oninput = () => send({ op: "typing", to: form.to.value.trim() });
form.onsubmit = (event) => {
  event.preventDefault();
  const request = { op: "send", id: crypto.randomUUID(), to: form.to.value.trim(), text: form.text.value };
  unconfirmed.set(request.id, request);
  send(request);
  form.text.value = "";
};
element("address").textContent = address;
setInterval(() => unconfirmed.forEach(send), 3000);
for (;;) {
  await connect().catch((error) => say(error instanceof TypeError ? "Reconnecting…" : String(error)));
  await new Promise((done) => setTimeout(done, 2000));
}
