// Formats numbers and times. Times are shown in the browser's time zone.

/** @typedef {string | number | Date} Moment */

const roundedFormat = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const fullFormat = new Intl.NumberFormat("en", { maximumFractionDigits: 2 });
const compactFormat = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** `12,345` @param {number | bigint} value */
export const number = (value) => fullFormat.format(value);

/** `12.3K` @param {number} value */
export const compact = (value) => compactFormat.format(value);

/** `1 row`, `2 rows` @param {number} count @param {string} noun */
export const plural = (count, noun) => `${number(count)} ${noun}${count === 1 ? "" : "s"}`;

/** `12.5%` @param {number} fraction */
export const percent = (fraction) => `${Number((fraction * 100).toFixed(fraction < 0.001 ? 2 : 1))}%`;

/** @param {number} value @param {[string, number][]} units each with its size, largest first */
function scaled(value, units) {
  const [unit, size] = units.find(([, size]) => Math.abs(value) >= size) ?? units[units.length - 1];
  return `${roundedFormat.format(value / size)} ${unit}`;
}

const BYTE_UNITS = Object.entries({ TiB: 2 ** 40, GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, B: 1 });

/** `1.5 MiB` @param {number | bigint} count */
export const bytes = (count) => scaled(Number(count), BYTE_UNITS);

const TIME_UNITS = Object.entries({ d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000, ms: 1 });

/** `12 ms`, `1.5 min` @param {number} millis */
export const duration = (millis) => scaled(millis, TIME_UNITS);

/** `2026-01-31T18:00:00.000`, in local time. @param {Moment} moment */
function local(moment) {
  const date = new Date(moment);
  return new Date(+date - date.getTimezoneOffset() * 60_000).toJSON() ?? "";
}

/** `2026-01-31 18:00:00` @param {Moment} moment */
export const dateTime = (moment) => local(moment).slice(0, 19).replace("T", " ");

/** `18:00:00.123` @param {Moment} moment */
export const clock = (moment) => local(moment).slice(11, 23);

/** `5 min ago`, `in 2 h` @param {Moment} moment */
export function relative(moment) {
  const age = Date.now() - +new Date(moment);
  const [unit, size] = TIME_UNITS.find(([, size]) => Math.abs(age) >= size) ?? ["ms", 1];
  const amount = `${Math.floor(Math.abs(age) / size)} ${unit}`;
  return Math.abs(age) < 5000 ? "just now" : age > 0 ? `${amount} ago` : `in ${amount}`;
}
