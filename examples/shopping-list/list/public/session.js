// The login session, and authenticated requests that are retried while a node restarts.

// A function's URL contains the namespace, which is read from the site's host name here. On a custom domain,
// hard-code the namespace instead.
const namespace = /** @type {string[]} */ (location.hostname.match(/^ns-([^.]+)/))[1];

export const pause = (ms) => new Promise((done) => setTimeout(done, ms));
export const login = () => JSON.parse(localStorage.getItem("login") ?? "null");
const status = /** @type {Element} */ (document.querySelector("#status"));
export const notice = (text) => (status.textContent = text);

// Retries a request, with backoff, until it gets a status below 500.
async function fetchWithRetry(path, request) {
  for (let wait = 200; ; wait = Math.min(2 * wait, 2000)) {
    try {
      const response = await fetch(path, request);
      if (response.status < 500) {
        const body = await response.json();
        if (wait > 200) notice("");
        return { status: response.status, ok: response.ok, body };
      }
    } catch {
      // No node was reachable, or the response was cut off.
    }
    notice("No connection. Your changes are sent when it is back.");
    await pause(wait);
  }
}

// Calls the function `accounts` to sign up, log in or renew, and stores the returned token and session.
export async function account(action, fields) {
  const request = { method: "POST", body: JSON.stringify(fields) };
  const { ok, body } = await fetchWithRetry(`/v1/invoke/${namespace}/accounts/${action}`, request);
  if (!ok) throw new Error(body.message ?? body.error);
  localStorage.setItem("login", JSON.stringify(body));
}

export async function logOut() {
  await account("logout", { session: login()?.session }).catch(() => {});
  localStorage.removeItem("login");
  location.reload();
}

// Deletes the account, and then the user's push devices while the access token is still valid.
export async function deleteAccount(fields) {
  await api("POST", `/v1/invoke/${namespace}/accounts/delete`, fields);
  const { devices } = await api("GET", "/v1/push/devices");
  for (const { id } of devices) await api("DELETE", `/v1/push/devices/${id}`);
  await logOut();
}

// All requests with an expired token wait for the same renewal.
let renewal;
function renew(expiredToken) {
  if (login()?.token !== expiredToken) return;
  renewal ??= account("renew", { session: login().session })
    .catch(logOut)
    .finally(() => (renewal = undefined));
  return renewal;
}

// Sends an authenticated request. A file is sent as is, anything else as JSON.
export async function api(method, path, content) {
  const body = content instanceof Blob ? content : JSON.stringify(content);
  for (let renewed = false; ; renewed = true) {
    const token = login()?.token;
    const response = await fetchWithRetry(path, { method, body, headers: { Authorization: `Bearer ${token}` } });
    if (response.ok) return response.body;
    if (response.status !== 401 || renewed) throw new Error(response.body.message ?? response.body.error);
    await renew(token);
  }
}
