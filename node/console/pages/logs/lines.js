// The status and the log lines of an invocation.
import { badge, format, h, stylesheet, text } from "../../ui.js";

await stylesheet(import.meta.resolve("./logs.css"));

/** @typedef {Schemas["InvocationRecord"]} Invocation */

/** @type {Record<Invocation["status"] | Schemas["LogLine"]["level"], Tone | undefined>} */
export const TONES = { success: "good", error: "bad", timeout: "warn", warn: "warn", info: undefined };

/** @param {Invocation} invocation */
export const returned5xx = ({ http }) => (http?.status ?? 0) >= 500;

/** A successful HTTP invocation shows only its response status. @param {Invocation} invocation */
export function statusBadge({ status, http }) {
  if (!http?.status) return badge(status, TONES[status]);
  if (status !== "success") return badge(`${http.status} ${status}`, TONES[status]);
  return badge(`${http.status}`, http.status >= 500 ? "bad" : http.status >= 400 ? "warn" : "good");
}

/** @param {Invocation} invocation */
export const requestLine = ({ http }) => http && h("span.mono", text(`${http.method} ${http.path ?? ""}`, 300));

/** @param {Child} margin @param {Child} content @param {Tone} [tone] */
export const line = (margin, content, tone) => [
  h("span", margin),
  h("span", { class: tone && `toned ${tone}` }, content),
];

/** @param {Schemas["LogLine"]} entry @param {number} max characters */
export const logLine = ({ timestamp, level, message }, max) =>
  line(format.clock(timestamp), [level !== "info" && `${level}: `, text(message, max)], TONES[level]);
