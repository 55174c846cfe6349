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
  parseJson,
  select,
  textarea,
  toJson,
} from "../../ui.js";

/** The last input for each function. It is in memory only, since it may be sensitive. @type {Map<string, string>} */
const inputs = new Map();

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

/** @param {View} view @param {Schemas["FunctionInfo"]} version */
export function invokeTab(view, { id, name, namespace, is_public }) {
  const result = h("div.stack", { "aria-live": "polite" }, h("p.muted", "The response appears here."));

  /** @param {Record<string, string>} values */
  async function invoke({ input: body, method, path, headers: lines, user }) {
    inputs.set(id, body);
    const base = `/v1/invoke/${namespace}/${name}`;
    const target = new URL(base + (/^([/?]|$)/.test(path) ? path : `/${path}`), location.origin);
    // With `..`, the request would take the console's credential to another route.
    if (!`${target.pathname}/`.startsWith(`${base}/`)) throw new Error("The path leaves the function.");
    const headers = parseHeaders(lines);
    if (user) {
      const token = await view.api.post("/v1/auth/tokens", {}, { subject: user });
      headers.authorization = `Bearer ${token.access_token}`;
    }
    headers.authorization ??= `Bearer ${credential("key")}`;
    // The API client would repeat a GET, which may have effects here.
    const response = await fetch(target, { method, headers, body: method === "GET" ? undefined : body });
    const [request, millis] = ["x-request-id", "x-duration-ms"].map((header) => response.headers.get(header));
    const status = h(
      "div.row",
      badge(`Status ${response.status}`, response.ok ? "good" : "bad"),
      millis && h("span.muted", format.duration(Number(millis))),
      can("read") && h("a", { href: link("invocation", { request }) }, "Log and trace"),
    );
    fill(result, status, code(readable(await response.text())));
  }

  const area = textarea("input", inputs.get(id) ?? "{}", { rows: 10 });
  const fields = [
    field("Method", select("method", Object.fromEntries(METHODS.map((it) => [it, it])))),
    field("Path", input("path", { placeholder: "/orders?limit=10" })),
    field("Headers", textarea("headers", "Content-Type: application/json", { rows: 2 }), "One on each line."),
    field("User", input("user"), "An end user to call as. Without one, the API key is the caller."),
    field("Input", area, "The body of the request. Ctrl+Enter sends it."),
  ];
  const access = `${is_public ? "Anyone" : "A caller with an API key or a token"} can invoke it at `;
  const request = [
    form(fields, "Invoke", invoke),
    h("small.muted", access, h("code", `/v1/invoke/${namespace}/${name}`)),
  ];
  return h("div.columns", card("Request", request), card("Response", result));
}
