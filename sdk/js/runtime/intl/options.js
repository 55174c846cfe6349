// Helpers shared by the classes of `Intl`: option parsing, locale resolution and formatted parts.
import { webJson } from "../web-call.js";

const DEFAULT_LOCALE = "en-US";
const MEMOIZED_MAX = 64;

/** Caches the results of a function of one string. */
export function memoized(compute) {
  const results = new Map();
  return (key) => {
    if (!results.has(key)) {
      if (results.size >= MEMOIZED_MAX) results.clear();
      results.set(key, compute(key));
    }
    return results.get(key);
  };
}

/**
 * @typedef {{ firstDay: number, weekend: number[] }} Week
 * @typedef {Record<"tag" | "baseName" | "maximal" | "minimal", string>} Names
 * @type {(tag: string) => Names & { supported: boolean, week: Week }}
 */
export const describe = memoized((tag) => {
  if (!/^[a-z]{5,8}$/i.test(tag)) return webJson("intl.locale", undefined, tag);
  // ICU4X rejects valid language subtags of 5 to 8 letters, such as the common "default". Treat them like "und".
  const name = tag.toLowerCase();
  return { ...describe("und"), tag: name, baseName: name, maximal: name, minimal: name };
});

export const unsupported = (feature) => new RangeError(`Intl: ${feature} is not supported`);

export function optionsOf(value) {
  if (value === null) throw new TypeError("Intl: the options are null");
  return value === undefined ? { __proto__: null } : Object(value);
}

/**
 * Reads an option that has one of these values.
 * @param {any} options
 * @param {string} name
 * @param {string[]} values
 * @param {string} [fallback]
 * @returns {any}
 */
export function choice(options, name, values, fallback) {
  const value = options[name];
  if (value === undefined) return fallback;
  if (values.includes(`${value}`)) return `${value}`;
  throw new RangeError(`Intl: ${name} must be one of ${values.join(", ")}; ${value} is not supported`);
}

export function integer(options, name, min, max) {
  const value = options[name];
  if (value === undefined) return undefined;
  if (+value >= min && +value <= max) return Math.floor(value);
  throw new RangeError(`${name} value is out of range`);
}

export const flag = (value) => (value === undefined ? undefined : Boolean(value));

/** Returns the object without its undefined members. */
export const defined = (object) =>
  Object.fromEntries(Object.entries(object).filter(([, value]) => value !== undefined));

/** @returns {string[]} */
export function getCanonicalLocales(locales) {
  if (locales === undefined) return [];
  if (locales === null) throw new TypeError("Incorrect locale information provided");
  const isSingle = typeof locales === "string" || locales[Symbol.toStringTag] === "Intl.Locale";
  const tags = Array.from(isSingle ? [locales] : locales, (tag) => {
    if (typeof tag !== "string" && Object(tag) !== tag) throw new TypeError("Incorrect locale information provided");
    return describe(`${tag}`).tag;
  });
  return [...new Set(tags)];
}

/** The keywords of a canonical tag's Unicode extension: `{ nu: "arab" }` for "en-u-nu-arab". */
export function keywordsOf(tag) {
  const extension = /-u((?:-\w{2,})+)/.exec(tag.split("-x-")[0])?.[1] ?? "";
  const keywords = extension.matchAll(/-(\w\w)(?!\w)((?:-\w{3,})*)/g);
  return Object.fromEntries(Array.from(keywords, ([, key, value]) => [key, value.slice(1) || "true"]));
}

export function withKeywords(baseName, keywords) {
  const subtags = Object.entries(defined(keywords)).map(([key, value]) => `-${key}-${value}`);
  return subtags.length > 0 ? describe(`${baseName}-u${subtags.join("")}`).tag : baseName;
}

/**
 * Chooses the first locale that has data. `overrides` has the relevant keywords, with the options that replace them.
 * Returns the locale for `resolvedOptions()`, and the keywords and the tag that are in effect.
 */
export function resolveLocale(locales, options, overrides = {}) {
  choice(options, "localeMatcher", ["lookup", "best fit"]);
  const match = getCanonicalLocales(locales).find((tag) => describe(tag).supported);
  const baseName = match ? describe(match).baseName : DEFAULT_LOCALE;
  const inTag = match?.includes("-u-") ? keywordsOf(match) : {};
  /** @type {Record<string, string>[]} */
  const [keywords, retained] = [{}, {}];
  for (const [key, option] of Object.entries(overrides)) {
    keywords[key] = option === undefined ? inTag[key] : `${option}`;
    if (keywords[key] === inTag[key]) retained[key] = inTag[key];
  }
  return { locale: withKeywords(baseName, retained), baseName, keywords, tag: withKeywords(baseName, keywords) };
}

export const toParts = (pairs) => pairs.map(([type, value]) => ({ type, value }));
export const toText = (pairs) => pairs.reduce((text, [, value]) => text + value, "");

/** Adds the members that all Intl classes share. Returns the constructor, which works without `new` if `isCallable`. */
export function service(Class, isCallable = false) {
  Object.defineProperty(Class.prototype, Symbol.toStringTag, { value: `Intl.${Class.name}`, configurable: true });
  Class.supportedLocalesOf = (locales) => getCanonicalLocales(locales).filter((tag) => describe(tag).supported);
  if (!isCallable) return Class;
  const callable = new Proxy(Class, { apply: (_, __, [locales, options]) => new Class(locales, options) });
  Class.prototype.constructor = callable;
  return callable;
}
