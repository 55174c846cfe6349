// The form that invokes a function.
import { badge, can, card, code, field, fill, form, format, h, link, parseJson, textarea, toJson } from "../../ui.js";

/** The last input for each function. It is in memory only, since it may be sensitive. @type {Map<string, string>} */
const inputs = new Map();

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
  async function invoke({ input: body }) {
    inputs.set(id, body);
    const options = {
      params: { function: name },
      body,
      headers: { "content-type": "application/json" },
      anyStatus: true,
    };
    const response = await view.api.send("POST", "/v1/functions/{function}/invoke", options);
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
  const input = field("Input", area, "The body of a POST request. Ctrl+Enter sends it.");
  const access = `${is_public ? "Anyone" : "A caller with an API key or a token"} can invoke it at `;
  const request = [
    form(input, "Invoke", invoke),
    h("small.muted", access, h("code", `/v1/invoke/${namespace}/${name}`)),
  ];
  return h("div.columns", card("Request", request), card("Response", result));
}
