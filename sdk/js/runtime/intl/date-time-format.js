// `Intl.DateTimeFormat`. The host formats the fields of a pattern, and this file puts the text between them.
import { webText } from "../web-call.js";
import { FIELD, OPTIONS, WIDTHS, ZONES, patternFor } from "./date-patterns.js";
import { numberingSystem } from "./number-format.js";
import { choice, defined, flag, integer, optionsOf, memoized, resolveLocale } from "./options.js";
import { toParts, toText, unsupported, withKeywords } from "./options.js";

const TEXT = ["narrow", "short", "long"];
const NUMERIC = ["2-digit", "numeric"];
const STYLES = ["full", "long", "medium", "short"];
const COMPONENTS = {
  ...{ weekday: TEXT, era: TEXT, year: NUMERIC, month: [...NUMERIC, ...TEXT], day: NUMERIC },
  ...{ hour: NUMERIC, minute: NUMERIC, second: NUMERIC, timeZoneName: Object.keys(ZONES) },
};
const HOUR_CYCLES = { K: "h11", h: "h12", H: "h23" };

/** Per calling method: the options that suppress the defaults, the default options, and the style that is rejected. */
const DATE = { enough: ["weekday", "year", "month", "day"], defaults: ["year", "month", "day"], rejects: "timeStyle" };
const TIME = {
  enough: ["hour", "minute", "second", "fractionalSecondDigits"],
  defaults: ["hour", "minute", "second"],
  rejects: "dateStyle",
};
const ANY = { enough: [...DATE.enough, ...TIME.enough], defaults: DATE.defaults };
const CALLERS = { any: ANY, date: DATE, time: TIME, all: { ...ANY, defaults: [...DATE.defaults, ...TIME.defaults] } };

function readOptions(options, caller) {
  // ICU4X has phrases such as "in the morning" only for locales whose patterns use them.
  if (options.dayPeriod !== undefined) throw unsupported("dayPeriod");
  const values = {};
  for (const name in COMPONENTS) values[name] = choice(options, name, COMPONENTS[name]);
  values.fractionalSecondDigits = integer(options, "fractionalSecondDigits", 1, 3);
  choice(options, "formatMatcher", ["basic", "best fit"]);
  const styles = { dateStyle: choice(options, "dateStyle", STYLES), timeStyle: choice(options, "timeStyle", STYLES) };
  if (styles.dateStyle || styles.timeStyle) {
    const conflict = styles[caller.rejects] ? caller.rejects : Object.keys(values).find((name) => values[name]);
    if (conflict) throw new TypeError(`Intl: the option ${conflict} cannot be used here`);
    return styles;
  }
  if (!caller.enough.some((name) => values[name])) for (const name of caller.defaults) values[name] = "numeric";
  return values;
}

/** Builds a formatter. Libraries create the same one for every date, so the result is cached. */
const build = memoized((json) => {
  const { locale, baseName, keywords, hour12, zone, options } = JSON.parse(json);
  const { ca = "gregory", nu } = keywords;
  if (ca !== "gregory") throw unsupported(`The calendar ${ca}`);
  const hc = hour12 === undefined ? choice(keywords, "hc", Object.values(HOUR_CYCLES)) : hour12 ? "h12" : "h23";
  const tag = withKeywords(baseName, { hc, nu });
  const timeZone = webText("intl.timeZone", undefined, zone);
  const { fractionalSecondDigits, dateStyle, timeStyle } = options;
  if (fractionalSecondDigits && !options.second) throw unsupported("fractionalSecondDigits without second");
  // Like V8, replace CLDR's narrow no-break space before AM and PM, which breaks many parsers.
  const pattern = patternFor(tag, options).replaceAll("\u202f", " ");
  const fields = Array.from(pattern.matchAll(FIELD), ([field]) => field.slice(1, -1));
  const hourCycle = HOUR_CYCLES[fields.find((field) => field[0] in HOUR_CYCLES)?.[0] ?? ""];
  const resolved = { locale, calendar: ca, numberingSystem: numberingSystem(withKeywords(baseName, { nu })), timeZone };
  if (hourCycle) Object.assign(resolved, { hourCycle, hour12: hourCycle !== "h23" });
  for (const name in COMPONENTS) {
    const field = options[name] && fields.find((field) => OPTIONS[field[0]] === name);
    if (name === "timeZoneName") resolved.fractionalSecondDigits = fractionalSecondDigits;
    const isNumeric = field && COMPONENTS[name].includes("numeric");
    resolved[name] = field && (isNumeric ? Object.keys(WIDTHS)[field.length - 1] : options[name]);
  }
  const fraction = fractionalSecondDigits ? `.${"S".repeat(fractionalSecondDigits)}` : "";
  return {
    resolved: defined({ ...resolved, dateStyle, timeStyle }),
    literals: pattern.split(/\{\w+\}/),
    types: fields.map((field) => OPTIONS[field[0]]),
    forHost: { locale: tag, timeZone, pattern: fields.join("|").replace(/s+/, `$&${fraction}`) },
  };
});

function formatter(locales, rawOptions, caller) {
  const options = optionsOf(rawOptions);
  const hour12 = flag(options.hour12);
  const hc = choice(options, "hourCycle", [...Object.values(HOUR_CYCLES), ...(hour12 === undefined ? [] : ["h24"])]);
  const locale = resolveLocale(locales, options, { ca: options.calendar, hc, nu: options.numberingSystem });
  const zone = options.timeZone === undefined ? "UTC" : `${options.timeZone}`;
  return build(JSON.stringify({ ...locale, hour12, zone, options: readOptions(options, CALLERS[caller]) }));
}

function partsOf({ resolved, literals, types, forHost }, date = Date.now()) {
  const values = webText("intl.formatDate", forHost, `${Math.trunc(+date)}`).split("|");
  const parts = literals[0] ? [["literal", literals[0]]] : [];
  types.forEach((type, at) => {
    const digits = type === "second" && resolved.fractionalSecondDigits;
    if (digits) {
      const chars = [...values[at]];
      parts.push([type, chars.slice(0, -digits - 1).join("")], ["literal", chars.at(-digits - 1)]);
      parts.push(["fractionalSecond", chars.slice(-digits).join("")]);
    } else parts.push([type, values[at]]);
    if (literals[at + 1]) parts.push(["literal", literals[at + 1]]);
  });
  return parts;
}

/** For the methods of `Date`. `caller` is "date", "time" or "all". */
export const formatTime = (time, locales, options, caller) =>
  Number.isNaN(time) ? "Invalid Date" : toText(partsOf(formatter(locales, options, caller), time));

export class DateTimeFormat {
  #formatter;
  #format;

  constructor(locales = undefined, options = undefined) {
    this.#formatter = formatter(locales, options, "any");
  }

  get format() {
    return (this.#format ??= (date) => toText(partsOf(this.#formatter, date)));
  }

  formatToParts(date) {
    return toParts(partsOf(this.#formatter, date));
  }

  resolvedOptions() {
    return { ...this.#formatter.resolved };
  }
}
