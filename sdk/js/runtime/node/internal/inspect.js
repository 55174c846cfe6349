// `util.inspect` and `util.format`, in Node's layout. The log has a shorter one: see ../../inspect.js.
import { errorText, propertyOf } from "../../errors.js";
import { CUSTOM, confidential, inspect as forLog } from "../../inspect.js";
import { types } from "./types.js";

const ESCAPES = { "\b": "\\b", "\t": "\\t", "\n": "\\n", "\f": "\\f", "\r": "\\r", "\\": "\\\\" };
/** The other properties of a longer array are not looked for. */
const LONG_ARRAY = 1000;
const more = (/** @type {number} */ count, /** @type {string} */ noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** @param {string} text */
function quoted(text) {
  const quote = ["'", '"', "`"].find((mark) => !text.includes(mark) && !(mark === "`" && text.includes("${"))) ?? "'";
  const escaped = text.replace(/[\p{Cc}\p{Cs}\\]/gu, (character) => {
    const hex = character.charCodeAt(0).toString(16);
    return ESCAPES[character] ?? (hex.length > 2 ? `\\u${hex}` : `\\x${hex.toUpperCase().padStart(2, "0")}`);
  });
  return quote + escaped.replaceAll(quote, `\\${quote}`) + quote;
}

/** Puts many short items into aligned columns. @param {string[]} items @param {number} room @param {boolean} areNumbers */
function inColumns(items, room, areNumbers) {
  const total = items.reduce((sum, item) => sum + item.length + 2, 0);
  const widest = items.reduce((most, item) => Math.max(most, item.length + 2), 0);
  if (widest * 3 >= room || (total / widest <= 5 && widest > 8)) return items;
  // The block is about square on a screen, where a character is 2.5 times as high as wide.
  const width = Math.max(widest - 3 - Math.sqrt(widest - total / items.length), 1);
  const count = Math.min(Math.round(Math.sqrt(2.5 * width * items.length) / width), Math.floor(room / widest), 12);
  if (count <= 1) return items;
  const widths = [];
  for (const [at, item] of items.entries()) widths[at % count] = Math.max(widths[at % count] ?? 0, item.length);
  return Array.from({ length: Math.ceil(items.length / count) }, (_, row) => {
    const cells = items.slice(row * count, (row + 1) * count);
    const padded = cells.map((cell, at) => `${cell},`[areNumbers ? "padStart" : "padEnd"](widths[at] + 1));
    return padded.join(" ").trimEnd().slice(0, -1);
  });
}

class Inspection {
  /** @type {object[]} */
  ancestors = [];
  /** @type {object[]} */
  circular = [];
  /** The depth of the object that was opened last. Only the innermost levels share a line. */
  lastDepth = 0;

  /** @param {Record<string, any>} options */
  constructor(options) {
    this.options = options;
  }

  get indent() {
    return "  ".repeat(this.ancestors.length);
  }

  /** @param {any} value @returns {string} */
  show(value) {
    if (typeof value === "string") return this.string(value);
    if (Object(value) !== value) return forLog(value);
    const custom = this.options.customInspect && propertyOf(value, CUSTOM) && value[CUSTOM];
    if (typeof custom === "function" && custom !== inspect && value.constructor?.prototype !== value) {
      const depth = (this.options.depth ?? Infinity) - this.ancestors.length;
      const result = custom.call(value, depth, { ...this.options, stylize: String }, inspect);
      if (typeof result === "string") return result.replaceAll("\n", `\n${this.indent}`);
      if (result !== value) return this.show(result);
    }
    if (this.ancestors.includes(value))
      return `[Circular *${this.circular.indexOf(value) + 1 || this.circular.push(value)}]`;
    const isWebObject = [Headers, URL, URLSearchParams, FormData, Request, Response].some(
      (Class) => value instanceof Class,
    );
    return isWebObject || confidential.has(value) ? forLog(value) : this.object(value);
  }

  /** @param {string} whole */
  string(whole) {
    const text = whole.slice(0, this.options.maxStringLength ?? Infinity);
    const isLong =
      this.options.compact !== true && text.length > Math.max(16, this.options.breakLength - this.indent.length - 4);
    const shown = (isLong ? text.split(/(?<=\n)/) : [text]).map(quoted).join(` +\n${this.indent}  `);
    return text === whole ? shown : `${shown}... ${more(whole.length - text.length, "more character")}`;
  }

  /** The text of an object that needs no braces unless it has properties. @param {any} value */
  base(value) {
    if (typeof value === "function") {
      const parent = Object.getPrototypeOf(value)?.name;
      if (/^class\b/.test(Function.prototype.toString.call(value)))
        return `[class ${value.name || "(anonymous)"}${parent ? ` extends ${parent}` : ""}]`;
      return `[${value[Symbol.toStringTag] ?? "Function"}${value.name ? `: ${String(value.name)}` : " (anonymous)"}]`;
    }
    if (types.isDate(value) || types.isRegExp(value)) return forLog(value);
    if (types.isBoxedPrimitive(value)) return `[${value.constructor.name}: ${this.show(value.valueOf())}]`;
    if (!(value instanceof Error)) return undefined;
    const text = errorText({ name: value.name, message: value.message, stack: value.stack });
    return (text.includes("\n    at ") ? text : `[${text}]`).replaceAll("\n", `\n${this.indent}`);
  }

  /** @param {any} value @param {PropertyKey} key */
  member(value, key) {
    const { get, set, value: item } = Object.getOwnPropertyDescriptor(value, key) ?? {};
    if (!get && !set) return this.show(item);
    const result = get && this.options.getters ? `: ${this.show(get.call(value))}` : "";
    return `[${[get && "Getter", set && "Setter"].filter(Boolean).join("/")}${result}]`;
  }

  /** The items of a collection, and how many are left out. @param {any} value @returns {[string[], number]} */
  items(value) {
    const limit = Math.max(this.options.maxArrayLength ?? Infinity, 0);
    if (Array.isArray(value)) {
      const items = [];
      let next = 0;
      // Listing all keys of a long array is slow, and only needed to skip its holes.
      const first = Array.prototype.keys.call(value).take(limit).toArray();
      const indices = first.every((at) => at in value)
        ? first
        : Object.keys(value)
            .map(Number)
            .filter((at) => at >= 0 && at % 1 === 0);
      for (const index of [...indices, value.length]) {
        if (items.length >= limit) break;
        if (index > next) items.push(`<${more(index - next, "empty item")}>`);
        if (index < value.length) items.push(this.member(value, index));
        next = index + 1;
      }
      return [items, value.length - next];
    }
    if (types.isAnyArrayBuffer(value)) {
      if (value.detached) return [["(detached)"], 0];
      const hex = new Uint8Array(value).subarray(0, limit).toHex().replace(/..\B/g, "$& ");
      const rest = value.byteLength > limit ? ` ... ${more(value.byteLength - limit, "more byte")}` : "";
      return [[`[Uint8Contents]: <${hex}${rest}>`, `[byteLength]: ${value.byteLength}`], 0];
    }
    if (types.isWeakMap(value) || types.isWeakSet(value)) return [["<items unknown>"], 0];
    const isMap = types.isMap(value);
    if (!isMap && !types.isSet(value) && !types.isTypedArray(value)) return [[], 0];
    const show = (/** @type {any} */ item) =>
      isMap ? `${this.show(item[0])} => ${this.show(item[1])}` : this.show(item);
    return [Iterator.from(value).take(limit).map(show).toArray(), (value.size ?? value.length) - limit];
  }

  /** @param {any} value */
  keys(value) {
    if (types.isTypedArray(value) || types.isStringObject(value)) return [];
    if (Array.isArray(value) && value.length > LONG_ARRAY) return [];
    const always = value instanceof Error ? ["cause", "errors"] : [];
    const never = value instanceof Error ? ["name", "message", "stack"] : [];
    const isIndex = (/** @type {string} */ name) => Array.isArray(value) && /^\d+$/.test(name);
    const own = Reflect.ownKeys(value).filter((key) => !never.includes(String(key)) && !isIndex(String(key)));
    const shown = own.filter(
      (key) => this.options.showHidden || Object.prototype.propertyIsEnumerable.call(value, key),
    );
    return [...new Set([...shown, ...always.filter((key) => own.includes(key))])];
  }

  /** @param {any} value */
  object(value) {
    const { depth: depthMax, sorted, compact, breakLength } = this.options;
    const isList = Array.isArray(value) || types.isTypedArray(value);
    const size = isList ? value.length : types.isMap(value) || types.isSet(value) ? value.size : undefined;
    const name = propertyOf(Object.getPrototypeOf(value), "constructor")?.value?.name;
    const tag = propertyOf(value, Symbol.toStringTag)?.enumerable === false && value[Symbol.toStringTag];
    const suffix = tag && typeof tag === "string" && tag !== name ? ` [${tag}]` : "";
    const kind = name === undefined ? "[Object: null prototype]" : String(name || "Object");
    const keys = this.keys(value);
    const base = this.base(value);
    if (base && keys.length === 0) return base;
    const depth = this.ancestors.length;
    if (depth > (depthMax ?? Infinity) && (keys.length > 0 || size > 0))
      return name === undefined ? kind : `[${kind}${suffix}]`;

    if (keys.length > 0 || size > 0) this.lastDepth = depth;
    this.ancestors.push(value);
    const [items, omitted] = this.items(value);
    const properties = keys.map((key) => {
      const label = typeof key === "symbol" || /^[A-Za-z_]\w*$/.test(key) ? String(key) : quoted(key);
      return `${Object.prototype.propertyIsEnumerable.call(value, key) ? label : `[${label}]`}: ${this.member(value, key)}`;
    });
    this.ancestors.pop();
    if (sorted)
      for (const list of isList ? [properties] : [items, properties]) list.sort(sorted === true ? undefined : sorted);

    const isPlain = (kind === "Object" || kind === "Array") && !suffix;
    const title = base ?? (isPlain ? "" : `${kind}${size === undefined ? "" : `(${size})`}${suffix}`);
    const reference = this.circular.indexOf(value) + 1;
    const [open, close] = isList ? "[]" : "{}";
    const head = [reference && `<ref *${reference}>`, title, open].filter(Boolean).join(" ");
    const room = breakLength - this.indent.length;
    const hasColumns = isList && items.length > 6 && typeof compact === "number" && compact > 0;
    const rows = hasColumns
      ? inColumns(
          items,
          room,
          items.every((item) => /^(-?[\d.]+(e.\d+|n)?|NaN)$/.test(item)),
        )
      : items;
    const parts = [...rows, ...(omitted > 0 ? [`... ${more(omitted, "more item")}`] : []), ...properties];
    if (parts.length === 0) return head + close;
    const line = `${head} ${parts.join(", ")} ${close}`;
    const isInner = compact === true || this.lastDepth - depth < compact;
    if (isInner && rows === items && line.length + 9 <= room && !line.includes("\n")) return line;
    return `${head}\n${this.indent}  ${parts.join(`,\n${this.indent}  `)}\n${this.indent}${close}`;
  }
}

/** @param {unknown} value @param {any} [options] Or `showHidden`, followed by the depth. @param {number | null} [depth] */
export function inspect(value, options, depth) {
  const given = typeof options === "boolean" ? { showHidden: options } : typeof options === "object" ? options : {};
  // As a callback of `map`, this gets an index and an array.
  const positional = depth === null || typeof depth === "number" ? { depth } : {};
  return new Inspection({ ...inspect.defaultOptions, ...positional, ...given }).show(value);
}
inspect.custom = CUSTOM;
inspect.defaultOptions = {
  depth: 2,
  customInspect: true,
  maxArrayLength: 100,
  maxStringLength: 10_000,
  breakLength: 80,
  compact: 3,
};

/** @param {any} value */
function hasOwnToString(value) {
  const isBuiltIn = [Object, Array, Date, Error, RegExp].some((Class) => value.toString === Class.prototype.toString);
  return typeof value.toString === "function" && !isBuiltIn;
}

/** @param {string} kind @param {any} value @param {object} options */
function formatOne(kind, value, options) {
  if (kind === "c") return "";
  if (kind === "O") return inspect(value, options);
  if (kind === "o") return inspect(value, { ...options, showHidden: true, depth: 4 });
  if (kind === "s") {
    const isText = typeof value === "string" || (Object(value) === value && hasOwnToString(value));
    return isText ? String(value) : inspect(value, { ...options, depth: 0 });
  }
  if (kind === "j") {
    try {
      return `${JSON.stringify(value)}`;
    } catch (error) {
      if (/circular/i.test(`${error}`)) return "[Circular]";
      throw error;
    }
  }
  if (typeof value === "bigint" && kind !== "f") return `${value}n`;
  return typeof value === "symbol" ? "NaN" : forLog({ d: Number, i: parseInt, f: parseFloat }[kind]?.(value));
}

/** @param {object} options @param {any[]} values */
export function formatWithOptions(options, ...values) {
  if (typeof values[0] === "string" && values.length > 1) {
    const filled = values.shift().replace(/%([sdifjoOc%])/g, (placeholder, kind) => {
      if (kind === "%") return "%";
      return values.length === 0 ? placeholder : formatOne(kind, values.shift(), options);
    });
    values.unshift(filled);
  }
  return values.map((value) => (typeof value === "string" ? value : inspect(value, options))).join(" ");
}
