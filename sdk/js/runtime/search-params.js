// Percent-encoding, `URLSearchParams`, and the list of name-value pairs that it shares with `FormData`.
import { decode, encode, tag } from "./bytes.js";

const escaped = (text) => encode(text).toHex().toUpperCase().replace(/../g, "%$&");

/** Escapes the matches of a global regular expression, which must match whole runs to keep surrogate pairs intact. */
export const percentEncode = (text, unsafe) => text.replace(unsafe, escaped);

export const percentDecode = (text) =>
  text.includes("%")
    ? text.replace(/(?:%[0-9a-f]{2})+/gi, (run) => decode(Uint8Array.fromHex(run.replaceAll("%", ""))))
    : text;

export const wellFormed = (value) => `${value}`.toWellFormed();

const formEncode = (text) => percentEncode(text, /[^\w*.\- ]+/g).replaceAll(" ", "+");
const formDecode = (text) => percentDecode(text.replaceAll("+", " "));

function parse(query) {
  if (query === "") return [];
  return query
    .split("&")
    .filter(Boolean)
    .map((pair) => {
      const at = pair.indexOf("=");
      return at < 0 ? [formDecode(pair), ""] : [formDecode(pair.slice(0, at)), formDecode(pair.slice(at + 1))];
    });
}

/** Read and replace the pairs of a list. */
export let pairsOf, replacePairs;
/** Registers a callback that runs after each change of a list. */
let observe;

export class PairList {
  #pairs = [];
  #changed;

  static {
    pairsOf = (list) => list.#pairs;
    replacePairs = (list, pairs) => {
      list.#pairs = pairs;
      list.#changed?.();
    };
    observe = (list, changed) => (list.#changed = changed);
  }

  append(name, value) {
    this.#pairs.push([wellFormed(name), value]);
    this.#changed?.();
  }

  set(name, value) {
    name = wellFormed(name);
    const first = this.#pairs.findIndex(([key]) => key === name);
    const others = this.#pairs.filter(([key]) => key !== name);
    replacePairs(this, others.toSpliced(first < 0 ? others.length : first, 0, [name, value]));
  }

  delete(name, value) {
    const others = this.#pairs.filter((pair) => !matches(pair, name, value));
    replacePairs(this, others);
  }

  has(name, value) {
    return this.#pairs.some((pair) => matches(pair, name, value));
  }

  get(name) {
    return this.#pairs.find((pair) => matches(pair, name))?.[1] ?? null;
  }

  getAll(name) {
    return this.#pairs.filter((pair) => matches(pair, name)).map(([, value]) => value);
  }

  forEach(callback, self) {
    for (const [name, value] of this) callback.call(self, value, name, this);
  }

  *entries() {
    for (let at = 0; at < this.#pairs.length; at++) yield [...this.#pairs[at]];
  }

  keys() {
    return this.entries().map(([name]) => name);
  }

  values() {
    return this.entries().map(([, value]) => value);
  }

  [Symbol.iterator]() {
    return this.entries();
  }
}

const matches = (pair, name, value) =>
  pair[0] === wellFormed(name) && (value === undefined || pair[1] === wellFormed(value));

export class URLSearchParams extends PairList {
  constructor(init = "") {
    super();
    if (init === "") return;
    if (Object(init) !== init) {
      replacePairs(this, parse(wellFormed(init).replace(/^\?/, "")));
      return;
    }
    // Keys that differ only in unpaired surrogates are the same key.
    const record = () => new Map(Object.entries(init).map(([name, value]) => [wellFormed(name), value]));
    for (const entry of init[Symbol.iterator] ? init : record()) {
      const pair = typeof entry === "object" ? [...entry] : [];
      if (pair.length !== 2) throw new TypeError("Each query pair must be an iterable [name, value] tuple");
      this.append(...pair);
    }
  }

  get size() {
    return pairsOf(this).length;
  }

  append(name, value) {
    super.append(name, wellFormed(value));
  }

  set(name, value) {
    super.set(name, wellFormed(value));
  }

  sort() {
    const sorted = pairsOf(this).toSorted(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
    replacePairs(this, sorted);
  }

  toString() {
    return pairsOf(this)
      .map(([name, value]) => `${formEncode(name)}=${formEncode(value)}`)
      .join("&");
  }
}

/** Fills `params` from a URL's query string, and calls `changed` after each later change. */
export function mirrorQuery(params, query, changed) {
  observe(params, undefined);
  replacePairs(params, parse(query));
  observe(params, changed);
  return params;
}

tag(URLSearchParams);
