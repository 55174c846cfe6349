// `Headers`.
import { system } from "orama:native";
import { tag } from "./bytes.js";
import { isObject } from "./streams/arguments.js";

export const { lowerToken } = system;
const { isHeaderValue } = system;
const isEnumerable = Object.prototype.propertyIsEnumerable;

function checkedName(name) {
  if (typeof name !== "string") name = `${name}`;
  const lower = lowerToken(name);
  if (lower) return lower;
  throw new TypeError(`${JSON.stringify(name)} is an invalid header name`);
}

function checkedValue(name, value) {
  if (typeof value !== "string") value = `${value}`;
  if (isHeaderValue(value)) return value;
  value = value.replace(/^[\t\n\r ]+|(?<![\t\n\r ])[\t\n\r ]+$/g, "");
  // The value may be a credential, so the message leaves it out.
  if (/[\0\r\n]/.test(value)) throw new TypeError(`the value of the header "${name}" is invalid`);
  // Cloudflare sends characters beyond Latin-1 as UTF-8.
  return value.toWellFormed();
}

const joined = (name, values) => (values.length === 1 ? values[0] : values.join(name === "cookie" ? "; " : ", "));

/** Returns the headers in the host's format: an object with an array of values for each name. */
export let listsOf;
/** Builds `Headers` from the host's format, without validation. */
export let headersFrom;
/** @type {(headers: Headers, original?: Headers) => Headers} Makes them immutable, or as immutable as `original`. */
export let guarded;
/** Returns the sorted pairs of names and values. */
let pairsOf;

/** A live iterator: it reflects changes made during iteration. */
class HeadersIterator {
  #headers;
  #pick;
  #at = 0;

  constructor(headers, pick) {
    this.#headers = headers;
    this.#pick = pick;
  }

  next() {
    const pair = pairsOf(this.#headers)[this.#at];
    if (!pair) return { value: undefined, done: true };
    this.#at++;
    return { value: this.#pick(pair), done: false };
  }
}

export class Headers {
  /** @type {any} Names are in lower case. */
  #lists = { __proto__: null };
  /** A cache of `pairsOf`. */
  #pairs;
  #isImmutable = false;

  static {
    listsOf = (headers) => ((headers.#pairs = undefined), headers.#lists);
    headersFrom = (lists) => {
      const headers = new Headers();
      for (const name in lists) headers.#lists[name.toLowerCase()] = lists[name].slice();
      return headers;
    };
    guarded = (headers, original) => ((headers.#isImmutable = original ? original.#isImmutable : true), headers);
    pairsOf = (headers) =>
      (headers.#pairs ??= Object.keys(headers.#lists)
        .sort()
        .flatMap((name) => {
          const values = headers.#lists[name];
          return name === "set-cookie" ? values.map((value) => [name, value]) : [[name, joined(name, values)]];
        }));
  }

  /** @param {any} init */
  constructor(init = undefined) {
    if (init === undefined) return;
    if (!isObject(init)) throw new TypeError("headers must be an object, or a list of pairs");
    const iterate = init[Symbol.iterator];
    if (iterate === undefined || iterate === null) {
      const keys = Reflect.ownKeys(init);
      for (let at = 0; at < keys.length; at++) {
        const key = keys[at];
        if (isEnumerable.call(init, key) && typeof key === "string") this.#add(checkedName(key), init[key]);
      }
    } else if (iterate === entries && #lists in init) {
      for (const name in init.#lists) this.#lists[name] = init.#lists[name].slice();
    } else {
      for (const entry of init) {
        const pair = isObject(entry) ? [...entry] : [];
        if (pair.length !== 2) throw new TypeError("a header must be a pair of a name and a value");
        this.#add(checkedName(pair[0]), pair[1]);
      }
    }
  }

  #add(name, value) {
    value = checkedValue(name, value);
    const values = this.#lists[name];
    if (values) values.push(value);
    else this.#lists[name] = [value];
  }

  /** Prepares a change, and returns the name in lower case. */
  #change(name) {
    if (this.#isImmutable) throw new TypeError("Can't modify immutable headers");
    this.#pairs = undefined;
    return checkedName(name);
  }

  append(name, value) {
    this.#add(this.#change(name), value);
  }

  set(name, value) {
    this.#lists[this.#change(name)] = [checkedValue(name, value)];
  }

  delete(name) {
    delete this.#lists[this.#change(name)];
  }

  has(name) {
    return checkedName(name) in this.#lists;
  }

  get(name) {
    name = checkedName(name);
    const values = this.#lists[name];
    return values ? joined(name, values) : null;
  }

  getSetCookie() {
    return this.#lists["set-cookie"]?.slice() ?? [];
  }

  forEach(callback, self = undefined) {
    if (typeof callback !== "function") throw new TypeError("forEach needs a function");
    for (let at = 0, pair; (pair = pairsOf(this)[at]); at++) callback.call(self, pair[1], pair[0], this);
  }

  /** @returns {any} */
  entries() {
    return new HeadersIterator(this, (pair) => [pair[0], pair[1]]);
  }

  keys() {
    return new HeadersIterator(this, (pair) => pair[0]);
  }

  values() {
    return new HeadersIterator(this, (pair) => pair[1]);
  }

  [Symbol.iterator]() {
    return this.entries();
  }
}

const entries = Headers.prototype[Symbol.iterator];

Object.setPrototypeOf(HeadersIterator.prototype, Iterator.prototype);
tag(Headers, HeadersIterator);
