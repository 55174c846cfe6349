// Renders the lists, sends the user's changes, and receives other users' changes over a WebSocket.

import { account, api, deleteAccount, logOut, login, pause, notice } from "./session.js";

const find = (selector, within = document) => within.querySelector(selector);
const copy = (template) => find(template).content.firstElementChild.cloneNode(true);
const newId = () => crypto.getRandomValues(new BigUint64Array(2)).join("-");

// Changes are sent one after the other, so that a retry cannot overwrite a later change.
let changes = Promise.resolve();
function change(method, path, content) {
  changes = changes
    .then(() => api(method, path, content))
    .then(refresh)
    .catch((error) => notice(error.message));
}

function onSubmit(form, handle) {
  form.onsubmit = (event) => {
    event.preventDefault();
    handle(Object.fromEntries(new FormData(form)), event.submitter);
    form.reset();
  };
}

function itemRow(owner, item) {
  const row = copy("#item");
  const path = `/api/lists/${owner}/items/${item.id}`;
  find("span", row).textContent = item.text;
  const box = find("[type=checkbox]", row);
  box.checked = item.bought !== null;
  box.onchange = () => change("PUT", path, { text: item.text, bought: box.checked });
  if (item.picture_url) Object.assign(find("img", row), { src: item.picture_url, hidden: false });
  find("[type=file]", row).onchange = ({ target }) => change("PUT", `${path}/picture`, target.files[0]);
  return row;
}

// A list keeps its section, so that a refresh does not discard what the user is typing.
function section({ owner, email }) {
  const shown = document.getElementById(owner);
  if (shown) return shown;
  const created = Object.assign(copy("#list"), { id: owner });
  find("h2", created).textContent = email;
  onSubmit(find("form", created), ({ text }) => change("PUT", `/api/lists/${owner}/items/${newId()}`, { text }));
  return find("#lists").appendChild(created);
}

let newest = 0;
async function refresh() {
  const sequence = ++newest;
  const { me, lists } = await api("GET", "/api/lists");
  // Ignore this response if a newer request has been sent.
  if (sequence !== newest) return me;
  for (const shown of document.querySelectorAll("#lists section")) {
    if (!lists.some(({ owner }) => owner === shown.id)) shown.remove();
  }
  for (const list of lists) {
    find("ul", section(list)).replaceChildren(...list.items.map((item) => itemRow(list.owner, item)));
  }
  return me;
}

// Messages are not stored for disconnected clients, so the lists are reloaded whenever the socket opens.
async function listen() {
  for (;;) {
    const me = await refresh();
    const origin = location.origin.replace("http", "ws");
    const socket = new WebSocket(`${origin}/v1/pubsub/ws?topic=list:${me}&token=${login().token}`);
    socket.onopen = socket.onmessage = refresh;
    await new Promise((closed) => (socket.onclose = closed));
    await pause(500 + 1000 * Math.random());
  }
}

function show() {
  find("#login").hidden = Boolean(login());
  find("main").hidden = !login();
  if (login()) listen().catch((error) => notice(error.message));
}

onSubmit(find("#login"), (fields, button) =>
  account(button.value, fields).then(show, (error) => notice(error.message)),
);
onSubmit(find("#share"), (fields) => change("POST", "/api/shares", fields));
onSubmit(find("#notify"), ({ topic }) =>
  change("POST", "/v1/push/devices", { device_id: "phone", provider: "ntfy", token: topic }),
);
onSubmit(find("#delete"), (fields) => deleteAccount(fields).catch((error) => notice(error.message)));
find("#logout").onclick = logOut;
show();
