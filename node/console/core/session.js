// The tab's credentials, and what they allow.

/** @typedef {"key" | "admin"} Kind */

/**
 * Fires `session` when a credential is dropped, `connection` when the node stops or starts responding, and `warning` for
 * each warning in the response to a write.
 */
export const events = new EventTarget();

/** @type {Partial<Record<Kind, { secret: string, identity: Schemas["WhoAmI"], draft?: string }>>} */
const stored = JSON.parse(sessionStorage.getItem("credentials") ?? "{}");
const save = () => sessionStorage.setItem("credentials", JSON.stringify(stored));

/** @param {Kind} kind */
export const credential = (kind) => stored[kind]?.secret;

/** What pages keep between visits. It is in memory only, and goes with the API key. @type {Map<string, string>} */
export const memory = new Map();

/** The SQL editor's text, which also survives a reload. */
export const draft = () => stored.key?.draft ?? "";

/** @param {string} text */
export function saveDraft(text) {
  if (stored.key) stored.key.draft = text;
  save();
}

/** The namespace of the API key. */
export const namespace = () => stored.key?.identity.namespace ?? "";

export function scopes() {
  const listed = stored.key?.identity.scopes ?? [];
  return stored.key?.identity.manages_keys ? [...listed, "keys"] : listed;
}

/** The name of the operator. The admin token has none. */
export const operatorName = () => stored.admin?.identity.operator ?? "";

export const operatorScopes = () => stored.admin?.identity.operator_scopes ?? [];

/** @param {Permission} need */
function has(need) {
  if (need === "observer") return !!stored.admin;
  if (need === "operator") return !!stored.admin && (!operatorName() || operatorScopes().includes("admin"));
  return scopes().includes(need) || (need !== "keys" && scopes().includes("admin"));
}

/**
 * Whether the tab has any of these permissions. The scope `admin` includes the other scopes, except `keys`.
 * @param {Permission[]} permissions
 */
export const can = (...permissions) => permissions.some(has);

/** Checks an API key, the admin token or an operator's token with the node, and keeps it. @param {string} secret */
export async function signIn(secret) {
  if (!/^[!-~]+$/.test(secret)) throw new Error("This is not an API key or an admin token.");
  const response = await fetch("/v1/auth/whoami", { headers: { authorization: `Bearer ${secret}` } }).catch(() => {
    throw new Error("The node is not responding.");
  });
  if (response.status === 401) throw new Error("The node does not accept this key or token.");
  const identity = await response.json();
  if (!response.ok) throw new Error(identity.message);
  if (identity.method !== "admin" && !identity.scopes && !identity.manages_keys)
    throw new Error("This token belongs to an end user.");
  if (identity.operator && !["admin", "read"].some((scope) => identity.operator_scopes.includes(scope)))
    throw new Error("This token can only take backups.");
  if (identity.method !== "admin") memory.clear();
  stored[identity.method === "admin" ? "admin" : "key"] = { secret, identity };
  save();
}

/** Exchanges the one-time code of `orama dev` for both credentials. @param {string} code */
export async function redeem(code) {
  const headers = { "content-type": "application/json" };
  const response = await fetch("/console/session", { method: "POST", headers, body: JSON.stringify({ code }) });
  if (!response.ok) throw new Error("This link was already used or has expired. Run orama console to get a new link.");
  const { api_key, admin_token } = await response.json();
  await Promise.all([signIn(api_key), signIn(admin_token)]);
}

/** @param {Kind[]} kinds @param {string} [reason] shown on the sign-in page */
export function signOut(kinds, reason) {
  for (const kind of kinds) delete stored[kind];
  memory.clear();
  save();
  events.dispatchEvent(new CustomEvent("session", { detail: reason }));
}
