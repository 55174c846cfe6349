// @ts-check
import { connect, request, send } from "./connection.js";
import { Conversation } from "./conversation.js";
import { address } from "./wallet.js";

const element = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const say = (/** @type {string} */ text) => (element("status").textContent = text);
/** A random pause keeps all clients of a failed node from coming back at once. @param {number} maxMs */
const pause = (maxMs) => new Promise((done) => setTimeout(done, Math.random() * maxMs));
const form = document.forms[0];
const groupForm = document.forms[1];
/** @type {Map<string, Conversation>} */
const conversations = new Map();
/** @type {Promise<unknown>} The last of the user's changes. They are sent one at a time, which keeps their order. */
let outbox = Promise.resolve();

/** @param {import("./conversation.js").Message} message */
function show({ conversation, sender, text }) {
  const group = conversation.split("/")[1];
  const textContent = `${sender === address ? "You" : sender}${group ? ` in ${group}` : ""}: ${text}`;
  element("messages").append(Object.assign(document.createElement("li"), { textContent }));
}

/** @param {string} name */
function conversationOf(name) {
  const conversation = conversations.get(name) ?? new Conversation(name, show);
  conversations.set(name, conversation);
  return conversation;
}

/** Subscribes to the user's conversations, and reads what this page has missed. */
async function sync() {
  /** @type {Record<string, number>} */
  const lastNumbers = await request({ op: "sync" });
  element("conversations").replaceChildren(...Object.keys(lastNumbers).map((name) => new Option(name)));
  await Promise.all(Object.entries(lastNumbers).map(([name, last]) => conversationOf(name).catchUp(last)));
  say("Connected");
}

/** @param {any} frame */
function receive(frame) {
  if (frame._orama === "pubsub.dropped") {
    say("Catching up…");
    pause(2000).then(sync);
  } else if (frame._orama) {
    if (frame.key !== address) say(frame._orama === "ephemeral.set" ? `${frame.key} is typing…` : "Connected");
  } else if (frame.joined) {
    sync();
  } else {
    conversationOf(frame.conversation).receive(frame);
  }
}

/** @param {object} change */
function submit(change) {
  outbox = outbox.then(() => request(change)).catch((error) => say(error.message));
}

form.text.oninput = () => send({ op: "typing", to: form.to.value.trim() });
form.onsubmit = (event) => {
  event.preventDefault();
  submit({ op: "send", to: form.to.value.trim(), text: form.text.value });
  form.text.value = "";
};
groupForm.onsubmit = (event) => {
  event.preventDefault();
  form.to.value = `${address}/${groupForm.group.value.trim()}`;
  submit({ op: event.submitter?.getAttribute("value"), to: form.to.value, user: groupForm.user.value.trim() });
};
element("address").textContent = address;
for (;;) {
  await connect(sync, receive).then(
    () => say("Reconnecting…"),
    (error) => say(error instanceof TypeError ? "Reconnecting…" : String(error)),
  );
  await pause(4000);
}
