// Finds the pattern for the options of `Intl.DateTimeFormat`, with its fields in braces: "{MMM} {d}, {y}".
//
// ICU4X has patterns only for common sets of fields in three lengths. This file takes the closest one, removes the
// fields that were not asked for, and adjusts the widths of the others.
import { webText } from "../web-call.js";

export const FIELD = /\{(\w)(\w*)\}/g;
/** The option for each field symbol of UTS #35. */
export const OPTIONS = {
  ...{ G: "era", y: "year", M: "month", L: "month", d: "day", E: "weekday", c: "weekday", e: "weekday" },
  ...{ a: "dayPeriod", b: "dayPeriod", B: "dayPeriod", h: "hour", H: "hour", K: "hour", m: "minute", s: "second" },
  ...{ z: "timeZoneName", O: "timeZoneName", v: "timeZoneName" },
};
export const WIDTHS = { numeric: 1, "2-digit": 2, short: 3, long: 4, narrow: 5 };
export const ZONES = {
  short: "z",
  long: "zzzz",
  shortOffset: "O",
  longOffset: "OOOO",
  shortGeneric: "v",
  longGeneric: "vvvv",
};

/** Month and day widths for locales where V8's padding differs from the locale's short date style. */
const NUMERIC_WIDTHS = [
  { locales: /^(?:cs|da|de|id|ja|ms|nb|nl|no|vi|en-I[EN]|es-(?:CO|MX))\b/, month: 1, day: 1 },
  { locales: /^pl\b/, month: 2, day: 1 },
  { locales: /^tr\b/, month: 2, day: 2 },
];

const load = (locale, length, fields) => webText("intl.datePattern", { locale, length, ...fields });

/** Removes a field with the text that joins it to the rest. */
function without(pattern, symbols) {
  const field = `\\{[${symbols}]+\\}`;
  return pattern.replace(new RegExp(`[^{}]*${field}[^{}]*$|${field}[^{}]*`), "");
}

function datePattern(locale, options) {
  const { weekday, era, year, month, day } = options;
  const hasYear = year || era;
  if (!(hasYear || month || day || weekday)) return "";
  const hasDay = day || (weekday && (hasYear || month));
  const date = (hasYear ? "Y" : "") + (month || (hasYear && hasDay) ? "M" : "") + (hasDay ? "D" : "");
  const fields = { date: date + (weekday ? "E" : ""), year: era ? "era" : year && "full" };
  const isText = WIDTHS[month] > 2;
  let pattern = load(locale, month === "long" ? "long" : isText ? "medium" : "short", fields);
  if (isText && !/\{[ML]{3}|[月월]/.test(pattern)) pattern = load(locale, "long", fields);
  if (!month) pattern = without(pattern, "ML");
  if (!day) pattern = without(pattern, "d");
  if (!year) pattern = without(pattern, "y");
  const numeric = NUMERIC_WIDTHS.find(({ locales }) => locales.test(locale));
  return pattern.replace(FIELD, (field, symbol, rest) => {
    const name = OPTIONS[symbol];
    const isUpToLocale = options[name] === "numeric" && name !== "year" && month === "numeric";
    const width = isUpToLocale ? numeric?.[name] : WIDTHS[options[name]];
    // Chinese, Japanese and Korean write the names of months as numbers.
    return !width || (name === "month" && isText && rest.length < 2) ? field : `{${symbol.repeat(width)}}`;
  });
}

function timePattern(locale, options) {
  const { hour, minute, second, timeZoneName } = options;
  if (!(hour || minute || second)) return "";
  if (!hour && !(minute && second)) return minute ? "{m}" : "{s}";
  let pattern = load(locale, "short", { time: second ? "HMS" : minute ? "HM" : "H" });
  if (!hour) pattern = without(without(pattern, "abB"), "hHK");
  if (!minute) pattern = without(pattern, "m");
  // As in V8, a numeric hour stays padded if the options match the pattern exactly, or replace a 12-hour clock.
  const isReplaced = () =>
    pattern.includes("{H") && !load(locale.split("-u-")[0], "short", { time: "H" }).includes("{H");
  const isExact = minute !== "2-digit" && second !== "2-digit" && !(second && timeZoneName);
  if (hour === "numeric" && (isExact || isReplaced())) return pattern;
  return pattern.replace(/\{([hHK])+\}/, hour === "numeric" ? "{$1}" : "{$1$1}");
}

/** Joins the patterns of a date, a time and a zone as the locale does for this length. */
function join(locale, length, date, time, zone) {
  if (zone && !time) return join(locale, length, date, `{${zone}}`);
  if (!zone && !(date && time)) return date || time;
  const isWeekday = !zone && /^\{[Ec]+\}$/.test(date);
  const fields = date ? { date: isWeekday ? "E" : "YMD" } : {};
  let pattern = load(locale, length, { ...fields, time: "HM", zone: Boolean(zone) });
  if (date) pattern = pattern.replace(isWeekday ? /\{[Ec]+\}/ : load(locale, length, fields), "\0");
  pattern = pattern.replace(isWeekday ? /\{[abBhHK].*\{[abBm]+\}/ : load(locale, length, { time: "HM" }), time);
  return (zone ? pattern.replace("{z}", `{${zone}}`) : pattern).replace("\0", date);
}

export function patternFor(locale, options) {
  const { dateStyle, timeStyle, month, timeZoneName } = options;
  if (!dateStyle && !timeStyle) {
    const length = month === "long" ? "long" : month === "short" ? "medium" : "short";
    return join(locale, length, datePattern(locale, options), timePattern(locale, options), ZONES[timeZoneName]);
  }
  const length = dateStyle === "full" ? "long" : (dateStyle ?? "short");
  // Programs rely on en-CA for ISO dates, which CLDR 49 no longer has in its short style.
  const year = /^en-CA\b/.test(locale) ? "full" : undefined;
  const date = dateStyle ? load(locale, length, { date: dateStyle === "full" ? "YMDE" : "YMD", year }) : "";
  const time = timeStyle ? load(locale, "short", { time: timeStyle === "short" ? "HM" : "HMS" }) : "";
  return join(locale, length, date, time, { full: "zzzz", long: "z" }[timeStyle]);
}
