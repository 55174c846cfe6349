// Who is logged in, and requests in their name that outlast a node's restart.

// On the site's own host the platform knows the namespace, but a function's address names it. On a domain of your
// own, write its name here.
const namespace = location.hostname.match(/^ns-([^.]+)/)[1];

export const pause = (ms) => new Promise((done) => setTimeout(done, ms));
export const login = () => JSON.parse(localStorage.getItem("login"));
export const say = (text) => (document.querySelector("#status").textContent = text);

// Sends a request until a node answers it.
async function answered(path, request) {
  for (let wait = 200; ; wait = Math.min(2 * wait, 2000)) {
    try {
      const response = await fetch(path, request);
      if (response.status < 500) {
        const body = await response.json();
        if (wait > 200) say("");
        return { status: response.status, ok: response.ok, body };
      }
    } catch {
      // No node was reached, or the answer broke off.
    }
    say("No connection. Your changes are sent when it is back.");
    await pause(wait);
  }
}

// Asks the function `accounts` to sign up, log in or renew, and keeps the token and the session that it answers.
export async function account(what, asked) {
  const request = { method: "POST", body: JSON.stringify(asked) };
  const { ok, body } = await answered(`/v1/invoke/${namespace}/accounts/${what}`, request);
  if (!ok) throw new Error(body.message ?? body.error);
  localStorage.setItem("login", JSON.stringify(body));
}

export async function logOut() {
  await account("logout", { session: login()?.session }).catch(() => {});
  localStorage.removeItem("login");
  location.reload();
}

// A session works once, so all requests whose token has ended wait for the same renewal.
let renewal;
function renew(ended) {
  if (login()?.token !== ended) return;
  renewal ??= account("renew", { session: login().session })
    .catch(logOut)
    .finally(() => (renewal = undefined));
  return renewal;
}

// A request with the token. A file is sent as it is, anything else as JSON.
export async function api(method, path, content) {
  const body = content instanceof Blob ? content : JSON.stringify(content);
  for (let renewed = false; ; renewed = true) {
    const token = login()?.token;
    const answer = await answered(path, { method, body, headers: { Authorization: `Bearer ${token}` } });
    if (answer.ok) return answer.body;
    if (answer.status !== 401 || renewed) throw new Error(answer.body.message);
    await renew(token);
  }
}
