// `Intl.Collator`, `Intl.PluralRules`, `Intl.RelativeTimeFormat`, `Intl.ListFormat` and `Intl.DisplayNames`.
import { webJson, webText } from "../web-call.js";
import { decimal, digitOptions, numberingSystem } from "./number-format.js";
import { choice, describe, flag, optionsOf, resolveLocale, toParts, toText, unsupported } from "./options.js";

const STYLES = ["long", "short", "narrow"];
/** The limit for the sort keys that a collator keeps: their characters, and about 100 bytes for each entry. */
const SORT_KEYS_MAX_BYTES = 4 << 20;
/** The languages of the collations that ICU4X has besides each language's default. */
const COLLATIONS = {
  __proto__: null,
  emoji: /^/,
  eor: /^/,
  phonebk: /^de\b/,
  trad: /^(?:bn|es|fi|kn|sv|vi)\b/,
  pinyin: /^zh\b/,
  stroke: /^zh\b/,
  zhuyin: /^zh\b/,
};

export class Collator {
  #resolved;
  #forHost;
  #compare;
  /** Sorting compares each string many times, so the host is asked once for a key that `<` can compare. */
  #keys = new Map();
  #keyBytes = 0;

  constructor(locales = undefined, rawOptions = undefined) {
    const options = optionsOf(rawOptions);
    const kf = choice(options, "caseFirst", ["upper", "lower", "false"]);
    const overrides = { co: options.collation, kf, kn: flag(options.numeric) };
    const { locale, keywords, tag } = resolveLocale(locales, options, overrides);
    const { co: collation = "default", kf: caseFirst = /^(?:da|mt)\b/.test(tag) ? "upper" : "false", kn } = keywords;
    if (collation !== "default" && !COLLATIONS[collation]?.test(tag)) throw unsupported(`The collation ${collation}`);
    const usage = choice(options, "usage", ["sort"], "sort");
    const sensitivity = choice(options, "sensitivity", ["base", "accent", "case", "variant"], "variant");
    const ignorePunctuation = flag(options.ignorePunctuation) ?? /^th\b/.test(tag);
    this.#resolved = { locale, usage, sensitivity, ignorePunctuation, collation, numeric: kn === "true", caseFirst };
    this.#forHost = { locale: tag, sensitivity, ignorePunctuation };
  }

  #newKey(text) {
    const key = webText("intl.sortKey", this.#forHost, text);
    this.#keyBytes += text.length + key.length + 100;
    if (this.#keyBytes > SORT_KEYS_MAX_BYTES) [this.#keys, this.#keyBytes] = [new Map(), 0];
    this.#keys.set(text, key);
    return key;
  }

  get compare() {
    return (this.#compare ??= (left, right) => {
      const first = this.#keys.get(left) ?? this.#newKey(`${left}`);
      const second = this.#keys.get(right) ?? this.#newKey(`${right}`);
      return first < second ? -1 : first === second ? 0 : 1;
    });
  }

  resolvedOptions() {
    return { ...this.#resolved };
  }
}

export class PluralRules {
  #options;

  constructor(locales = undefined, rawOptions = undefined) {
    const options = optionsOf(rawOptions);
    const { locale } = resolveLocale(locales, options);
    choice(options, "notation", ["standard"]);
    const type = choice(options, "type", ["cardinal", "ordinal"], "cardinal");
    this.#options = { locale, type, digits: digitOptions(options, 0, 3) };
  }

  select(value) {
    return Number.isFinite(+value) ? webJson("intl.plural", this.#options, decimal(+value))[0] : "other";
  }

  resolvedOptions() {
    const { digits, ...rest } = this.#options;
    return { ...rest, ...digits, pluralCategories: webJson("intl.plural", this.#options, "0")[1] };
  }
}

export class RelativeTimeFormat {
  #resolved;
  #tag;

  constructor(locales = undefined, rawOptions = undefined) {
    const options = optionsOf(rawOptions);
    const { locale, tag } = resolveLocale(locales, options, { nu: options.numberingSystem });
    const style = choice(options, "style", STYLES, "long");
    const numeric = choice(options, "numeric", ["always", "auto"], "always");
    this.#resolved = { locale, style, numeric, numberingSystem: numberingSystem(tag) };
    this.#tag = tag;
  }

  formatToParts(value, units) {
    if (!Number.isFinite(+value)) throw new RangeError("Intl: a relative time must be finite");
    const unit = `${units}`.replace(/s$/, "");
    const { style, numeric } = this.#resolved;
    // Normalize -0 to 0, because ICU4X would format it as "0 days ago" instead of "today".
    const text = decimal(numeric === "auto" ? +value || 0 : +value);
    const parts = toParts(webJson("intl.formatRelativeTime", { locale: this.#tag, style, numeric, unit }, text));
    return parts.map((part) => (part.type === "literal" ? part : { ...part, unit }));
  }

  format(value, unit) {
    return this.formatToParts(value, unit).reduce((text, part) => text + part.value, "");
  }

  resolvedOptions() {
    return { ...this.#resolved };
  }
}

export class ListFormat {
  #options;

  constructor(locales = undefined, rawOptions = undefined) {
    const options = optionsOf(rawOptions);
    this.#options = {
      locale: resolveLocale(locales, options).locale,
      type: choice(options, "type", ["conjunction", "disjunction", "unit"], "conjunction"),
      style: choice(options, "style", STYLES, "long"),
    };
  }

  #parts(list = []) {
    const items = [...list];
    if (items.some((item) => typeof item !== "string")) throw new TypeError("Intl: a list must contain only strings");
    return webJson("intl.formatList", this.#options, JSON.stringify(items));
  }

  format(list) {
    return toText(this.#parts(list));
  }

  formatToParts(list) {
    return toParts(this.#parts(list));
  }

  resolvedOptions() {
    return { ...this.#options };
  }
}

/** The valid codes for each type of display name. */
const CODES = {
  language: /^\w+(-\w{2,})*$/,
  region: /^([a-z]{2}|\d{3})$/i,
  script: /^[a-z]{4}$/i,
  currency: /^[a-z]{3}$/i,
};

export class DisplayNames {
  #options;

  /** @param {unknown} locales @param {unknown} rawOptions */
  constructor(locales, rawOptions) {
    const options = optionsOf(rawOptions);
    const type = choice(options, "type", Object.keys(CODES));
    if (!type) throw new TypeError("Intl: DisplayNames needs the option type");
    const languageDisplay = choice(options, "languageDisplay", ["dialect", "standard"], "dialect");
    this.#options = {
      locale: resolveLocale(locales, options).locale,
      style: choice(options, "style", STYLES, "long"),
      type,
      fallback: choice(options, "fallback", ["code", "none"], "code"),
      ...(type === "language" && { languageDisplay }),
    };
  }

  /** @param {unknown} code */
  of(code) {
    const { type, fallback } = this.#options;
    if (!CODES[type].test(code)) throw new RangeError(`Intl: ${code} is not a ${type} code`);
    const tag = type === "language" ? describe(`${code}`).tag : `und-${code}`;
    // The binary has no names of currencies.
    const name = type !== "currency" && webJson("intl.displayName", this.#options, tag);
    return name && name !== tag ? name : fallback === "code" ? `${code}` : undefined;
  }

  resolvedOptions() {
    return { ...this.#options };
  }
}
