// Formats values for the log on one line, similar to Node's `util.inspect`. Getters are shown, not called.
import { errorText, propertyOf } from "./errors.js";

const DEPTH_MAX = 4;
const ITEMS_MAX = 100;

/** Objects whose values are not shown, because they may be secrets. */
export const confidential = new WeakSet();

export const CUSTOM = Symbol.for("nodejs.util.inspect.custom");

const quoted = (text) => `'${JSON.stringify(text).slice(1, -1).replaceAll('\\"', '"').replaceAll("'", "\\'")}'`;

function nameOf(callable) {
  const name = typeof callable === "function" && propertyOf(callable, "name")?.value;
  return typeof name === "string" ? name : undefined;
}

export function inspect(value, ancestors = []) {
  switch (typeof value) {
    case "string":
      return quoted(value);
    case "bigint":
      return `${value}n`;
    case "function":
      return nameOf(value) ? `[Function: ${nameOf(value)}]` : "[Function (anonymous)]";
    case "object":
      return value === null ? "null" : inspectObject(value, ancestors);
    default:
      return Object.is(value, -0) ? "-0" : String(value);
  }
}

function inspectObject(value, ancestors) {
  if (ancestors.includes(value)) return "[Circular]";
  const name = nameOf(propertyOf(Object.getPrototypeOf(value), "constructor")?.value) ?? "Object";
  if (ancestors.length > DEPTH_MAX) return `[${name}]`;
  const inner = (item) => inspect(item, [...ancestors, value]);
  // Classes use it to keep their secrets out of logs.
  const custom = propertyOf(value, CUSTOM)?.value;
  if (typeof custom === "function") {
    try {
      const depth = DEPTH_MAX - ancestors.length;
      const result = custom.call(value, depth, { depth, stylize: String }, inner);
      if (result !== value) return typeof result === "string" ? result : inner(result);
    } catch {
      return `[${name}]`;
    }
  }
  function ownValue(key) {
    if (confidential.has(value)) return "[hidden]";
    const { get, set, value: item } = Object.getOwnPropertyDescriptor(value, key) ?? {};
    return get || set ? `[${[get && "Getter", set && "Setter"].filter(Boolean).join("/")}]` : inner(item);
  }
  if (value instanceof Error) {
    const cause = propertyOf(value, "cause")?.value;
    return errorText(value) + (cause === undefined ? "" : `\ncaused by ${inner(cause)}`);
  }
  if (value instanceof Date) return value.toJSON() ?? "Invalid Date";
  if (value instanceof RegExp || value instanceof URL) return String(value);
  /** @type {(head: string, brackets: string, items: any, count: any, show: (item: any) => string) => string} */
  const enclosed = (head, [open, close], items, count, show) => {
    const parts = Iterator.from(items).take(ITEMS_MAX).map(show).toArray();
    if (count > ITEMS_MAX) parts.push(`... ${count - ITEMS_MAX} more items`);
    return parts.length === 0 ? head + open + close : `${head}${open} ${parts.join(", ")} ${close}`;
  };
  const pair = ([key, item]) => `${inner(key)} => ${inner(item)}`;
  if (Array.isArray(value)) return enclosed("", "[]", Array.prototype.keys.call(value), value.length, ownValue);
  if (ArrayBuffer.isView(value) && "length" in value)
    return enclosed(`${name}(${value.length}) `, "[]", value, value.length, inner);
  if (value instanceof Set) return enclosed(`Set(${value.size}) `, "{}", value, value.size, inner);
  if (value instanceof Map) return enclosed(`Map(${value.size}) `, "{}", value, value.size, pair);
  if ([Headers, URLSearchParams, FormData].some((kind) => value instanceof kind))
    return enclosed(`${name} `, "{}", value, 0, pair);
  const builtIn = (keys) => enclosed(`${name} `, "{}", keys, 0, (key) => `${key}: ${inner(value[key])}`);
  if (value instanceof Request) return builtIn(["method", "url", "headers"]);
  if (value instanceof Response) return builtIn(["status", "headers"]);
  const keys = Object.keys(value);
  const property = (key) => `${/^[A-Za-z_][\w]*$/.test(key) ? key : quoted(key)}: ${ownValue(key)}`;
  return enclosed(name === "Object" ? "" : `${name} `, "{}", keys, keys.length, property);
}

/** Formats the arguments of `console.log`. The first may contain placeholders such as `%s`. */
export function format(values) {
  const plain = (value) => (typeof value === "string" ? value : inspect(value));
  if (typeof values[0] !== "string" || values.length === 1) return values.map(plain).join(" ");
  const [first, ...rest] = values;
  const filled = first.replace(/%([sdifjoOc%])/g, (placeholder, kind) => {
    if (kind === "%") return "%";
    if (rest.length === 0) return placeholder;
    const value = rest.shift();
    if (kind === "c") return "";
    if (kind === "s") return plain(value);
    if (kind === "j") return JSON.stringify(value);
    const number = { d: Number, i: parseInt, f: parseFloat }[kind];
    return inspect(number && typeof value !== "bigint" ? number(value) : value);
  });
  return [filled, ...rest.map(plain)].join(" ");
}
