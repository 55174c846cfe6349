// Logs: the invocations of all functions, filtered and live.
import { code, empty, filters, h, header, input, link, select } from "../../ui.js";
import { stream } from "./stream.js";

const FILTERS = [
  "text",
  "function",
  "status",
  "since",
  "version",
  "request_id",
  "trace",
  "method",
  "path",
  "slower_than",
  "node",
  "user",
];
const STATUSES = {
  "": "Any status",
  "failed,5xx": "Failed or 5xx",
  failed: "Failed",
  error: "Error",
  timeout: "Timeout",
  success: "Success",
  "5xx": "HTTP 5xx",
  "4xx": "HTTP 4xx",
  "3xx": "HTTP 3xx",
  "2xx": "HTTP 2xx",
  "1xx": "HTTP 1xx",
};
const METHODS = ["", "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"].map((it) => [it, it || "Any method"]);
const PERIODS = {
  "": "Any time",
  "15m": "Last 15 minutes",
  "1h": "Last hour",
  "24h": "Last 24 hours",
  "168h": "Last 7 days",
};
const DURATIONS = {
  "": "Any duration",
  "100ms": "Slower than 100 ms",
  "500ms": "Slower than 500 ms",
  "1s": "Slower than 1 s",
  "5s": "Slower than 5 s",
  "30s": "Slower than 30 s",
};

/** The filter controls that the Logs page and a function's page both use. */
export const commonFilters = () => [
  input("text", {
    type: "search",
    placeholder: "Search logs, errors, IDs",
    "aria-label": "Search logs, errors and request IDs",
  }),
  select("status", STATUSES, "", { "aria-label": "Status" }),
  select("method", Object.fromEntries(METHODS), "", { "aria-label": "HTTP method" }),
  input("path", { placeholder: "Path prefix", "aria-label": "Path prefix" }),
  input("user", { placeholder: "User", "aria-label": "User" }),
  input("node", { placeholder: "Node", "aria-label": "Node" }),
  select("slower_than", DURATIONS, "", { "aria-label": "Duration" }),
  select("since", PERIODS, "", { "aria-label": "Period" }),
];

/** @param {View} view */
export const filterOf = (view) => Object.fromEntries([...view.query].filter(([name]) => FILTERS.includes(name)));

/** @param {string} href the page without filters */
export const noMatch = (href) =>
  empty(
    "No invocations match",
    "The text search is case-sensitive, and a function's name must be complete.",
    h("a.button", { href }, "Clear filters"),
  );

/** @param {string} name of a function */
export const neverInvoked = (name) =>
  empty(
    "No invocations yet",
    "Invocations appear here as they happen, with their logs.",
    code(`orama function invoke ${name}`),
  );

/** @param {View} view */
export default function logs(view) {
  const nothing = () => (Object.keys(filterOf(view)).length ? noMatch(link("logs")) : neverInvoked("NAME"));
  const list = stream(view, () => filterOf(view), nothing);
  const more = [
    input("function", { placeholder: "Function", "aria-label": "Function" }),
    input("trace", { placeholder: "Request or trace ID", "aria-label": "Request or trace ID" }),
  ];
  return [
    header("Logs", { about: "Open an invocation to see its whole log and its trace." }),
    filters(view, [commonFilters(), more], list.restart),
    list,
  ];
}
