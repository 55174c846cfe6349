// The form that invokes a function.
import { credential } from "../../core/session.js";
import {
  badge,
  can,
  card,
  code,
  field,
  fill,
  form,
  format,
  h,
  input,
  link,
  loading,
  memory,
  messageOf,
  namespace,
  notice,
  parseJson,
  select,
  textarea,
  toJson,
} from "../../ui.js";

const METHODS = ["POST", "GET", "PUT", "PATCH", "DELETE"];

/** @param {string} lines */
function parseHeaders(lines) {
  const request = new Request("/");
  for (const line of lines.split("\n").filter((it) => it.trim())) {
    const [, name, value] = /^\s*([\w-]+):(.*)$/s.exec(line) ?? [];
    if (!name) throw new Error(`Write each header as "Name: value", unlike: ${line}`);
    request.headers.append(name, value);
    if (!request.headers.has(name)) throw new Error(`Browsers cannot set the header ${name}.`);
  }
  return Object.fromEntries(request.headers);
}

/** Indents JSON, unless that would change one of its numbers or strings. @param {string} body */
export function readable(body) {
  try {
    const value = parseJson(body);
    return toJson(value) === body.trim() ? toJson(value, 2) : body;
  } catch {
    return body;
  }
}

/** @param {View} view @param {string} name @param {boolean} [isPublic] */
export function invokeTab(view, name, isPublic) {
  const base = `/v1/invoke/${namespace()}/${encodeURIComponent(name)}`;
  const result = h("div.stack", { "aria-live": "polite" }, h("p.muted", "The response appears here."));

  /** @param {Record<string, string>} values */
  async function invoke(values) {
    fill(result, loading());
    fill(result, await send(values).catch((error) => notice("bad", messageOf(error))));
    result.scrollIntoView({ block: "nearest" });
  }

  /** @param {Record<string, string>} values */
  async function send({ input: body, method, path, headers: lines, user }) {
    memory.set(`input:${name}`, body);
    const target = new URL(base + (/^([/?]|$)/.test(path) ? path : `/${path}`), location.origin);
    // With `..`, the request would take the console's credential to another route.
    if (!`${target.pathname}/`.startsWith(`${base}/`)) throw new Error("The path leaves the function.");
    const headers = parseHeaders(lines);
    if (user) {
      const token = await view.api.post("/v1/auth/tokens", {}, { subject: user });
      headers.authorization = `Bearer ${token.access_token}`;
    }
    headers.authorization ??= `Bearer ${credential("key")}`;
    view.signal.throwIfAborted();
    // Not through the API client, which would take the function's errors for the node's.
    const response = await fetch(target, { method, headers, body: method === "GET" ? undefined : body }).catch(() => {
      throw new Error("There was no response, or a redirect to another site. The function may have run.");
    });
    const [request, millis] = ["x-request-id", "x-duration-ms"].map((header) => response.headers.get(header));
    const status = h(
      "div.row",
      badge(`Status ${response.status}`, response.ok ? "good" : "bad"),
      millis && h("span.muted", format.duration(Number(millis))),
      can("read") && h("a", { href: link("invocation", { request }) }, "Log and trace"),
    );
    return [status, code(readable(await response.text()))];
  }

  const area = textarea("input", memory.get(`input:${name}`) ?? "{}", { rows: 10 });
  const fields = [
    field("Method", select("method", Object.fromEntries(METHODS.map((it) => [it, it])))),
    field("Path", input("path", { placeholder: "/orders?limit=10" })),
    field("Headers", textarea("headers", "Content-Type: application/json", { rows: 2 }), "One on each line."),
    can("admin") && field("User", input("user"), "An end user to call as. Without one, the API key is the caller."),
    field("Input", area, "The body of the request. Ctrl+Enter sends it."),
  ];
  const access = `${isPublic ? "Anyone" : "A caller with an API key or a token"} can invoke it at `;
  const request = [form(fields, "Invoke", invoke), h("small.muted", access, h("code", base))];
  return h("div.columns", card("Request", request), card("Response", result));
}
