// `console` writes to the log of the invocation.
import { host, system } from "orama:native";
import { withSourcePositions } from "./errors.js";
import { format } from "./inspect.js";

const counts = new Map();
const startTimes = new Map();
/** The top level has no invocation, and so no log. */
let hasLog = false;

export function openLog() {
  hasLog = true;
}

const info = (...values) => void (hasLog && host.log_info(withSourcePositions(format(values))));
const error = (...values) => void (hasLog && host.log_error(withSourcePositions(format(values))));
const warn = (...values) => void (hasLog && host.log_warn(withSourcePositions(format(values))));
const timeLog = (label = "default") => info(`${label}: ${(system.now() - startTimes.get(`${label}`)).toFixed(3)}ms`);

export const console = {
  log: info,
  info,
  debug: info,
  dir: info,
  table: info,
  group: info,
  groupCollapsed: info,
  groupEnd() {},
  warn,
  error,
  trace: (...values) => error(Object.assign(new Error(format(values)), { name: "Trace" })),
  assert: (condition, ...values) => void (condition || error("Assertion failed", ...values)),
  count(label = "default") {
    label = `${label}`;
    info(`${label}: ${counts.set(label, (counts.get(label) ?? 0) + 1).get(label)}`);
  },
  countReset: (label = "default") => void counts.delete(`${label}`),
  time: (label = "default") => void startTimes.set(`${label}`, system.now()),
  timeLog,
  timeEnd: timeLog,
};

Object.defineProperty(console, Symbol.toStringTag, { value: "console", configurable: true });
