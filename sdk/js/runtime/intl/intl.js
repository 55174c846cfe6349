// The global `Intl`, and the methods of built-in types that depend on a locale.
import { DateTimeFormat, formatTime } from "./date-time-format.js";
import { Locale } from "./locale.js";
import { NumberFormat } from "./number-format.js";
import { defined, getCanonicalLocales, service } from "./options.js";
import { Segmenter } from "./segmenter.js";
import { Collator, DisplayNames, ListFormat, PluralRules, RelativeTimeFormat } from "./text.js";

function define(target, members) {
  for (const [name, value] of Object.entries(members))
    Object.defineProperty(target, name, { value, writable: true, configurable: true });
  return target;
}

export const intl = define(Object.defineProperty({}, Symbol.toStringTag, { value: "Intl", configurable: true }), {
  Collator: service(Collator, true),
  DateTimeFormat: service(DateTimeFormat, true),
  NumberFormat: service(NumberFormat, true),
  DisplayNames: service(DisplayNames),
  ListFormat: service(ListFormat),
  PluralRules: service(PluralRules),
  RelativeTimeFormat: service(RelativeTimeFormat),
  Segmenter: service(Segmenter),
  Locale,
  getCanonicalLocales,
});

const RECENT_MAX = 8;

function isSame(cached, tags, options) {
  if (cached.tags !== tags) return false;
  let count = 0;
  for (const name in options) {
    if (options[name] !== cached.options[name]) return false;
    if (options[name] !== undefined) count++;
  }
  return count === cached.count;
}

/** Returns a function that reuses instances, because these methods are called for each row or comparison. */
function shared(Class) {
  const recent = [];
  return (locales, options) => {
    if (options !== undefined && options?.constructor !== Object) return new Class(locales, options);
    const tags = typeof locales === "object" ? `[${getCanonicalLocales(locales)}]` : locales;
    for (let at = 0; at < recent.length; at++) if (isSame(recent[at], tags, options)) return recent[at].instance;
    const instance = new Class(locales, options);
    const copy = defined(options ?? {});
    if (recent.unshift({ tags, options: copy, count: Object.keys(copy).length, instance }) > RECENT_MAX) recent.pop();
    return instance;
  };
}

const [collator, numberFormat] = [shared(Collator), shared(NumberFormat)];

define(String.prototype, {
  localeCompare(other, locales = undefined, options = undefined) {
    if (this === undefined || this === null) throw new TypeError("localeCompare was called on null or undefined");
    return collator(locales, options).compare(`${this}`, `${other}`);
  },
});

for (const { prototype } of [Number, BigInt]) {
  const unwrap = prototype.valueOf;
  define(prototype, {
    toLocaleString(locales = undefined, options = undefined) {
      return numberFormat(locales, options).format(Reflect.apply(unwrap, this, []));
    },
  });
}

const { getTime } = Date.prototype;
define(Date.prototype, {
  toLocaleString(locales = undefined, options = undefined) {
    return formatTime(getTime.call(this), locales, options, "all");
  },
  toLocaleDateString(locales = undefined, options = undefined) {
    return formatTime(getTime.call(this), locales, options, "date");
  },
  toLocaleTimeString(locales = undefined, options = undefined) {
    return formatTime(getTime.call(this), locales, options, "time");
  },
});

// The engine's own versions do not pass their arguments on.
for (const prototype of [Array.prototype, Object.getPrototypeOf(Uint8Array.prototype)]) {
  define(prototype, {
    toLocaleString(locales = undefined, options = undefined) {
      return Array.from(/** @type {any} */ (this), (item) => item?.toLocaleString(locales, options)).join();
    },
  });
}
