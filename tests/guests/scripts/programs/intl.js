// `Intl`, for uses on which Node's locale data and ours agree.
import { NUMBERS, TEXTS, outcome, twenty } from "./inputs.js";

const LOCALES = ["en-US", "de-DE", "en-GB", "fr-FR", "ja-JP"];
const ZONES = ["UTC", "America/New_York", "Europe/Berlin", "Asia/Tokyo"];
const DAY = { year: "numeric", month: "2-digit", day: "2-digit" };
const CLOCK = { hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" };

export const localDates = {
  inputs: twenty((n) => n),
  run(n) {
    const [locale, timeZone, date] = [LOCALES[n % 5], ZONES[n % 4], new Date(1.6e12 + n * 7_654_321_987)];
    // As luxon, dayjs and date-fns-tz ask for the time in a zone.
    const zoned = new Intl.DateTimeFormat("en-US", { ...DAY, ...CLOCK, timeZone, era: "short", timeZoneName: "short" });
    return [
      date.toLocaleString(locale, { timeZone }),
      date.toLocaleDateString(locale, { timeZone, dateStyle: ["full", "long", "medium", "short"][n % 4] }),
      date.toLocaleDateString(locale, { timeZone, month: "long", day: "numeric" }),
      date.toLocaleTimeString(locale, { ...CLOCK, timeZone, fractionalSecondDigits: 3 }),
      zoned.formatToParts(date).filter(({ type }) => type !== "literal"),
      Intl.DateTimeFormat(locale, { ...DAY, timeZone: timeZone.toLowerCase() }).resolvedOptions(),
    ];
  },
};

export const localNumbers = {
  inputs: twenty((n) => n),
  run: (n) => [
    NUMBERS[n].toLocaleString(LOCALES[n % 5]),
    (-(7n ** BigInt(n * 3))).toLocaleString(LOCALES[n % 5]),
    ...[
      { style: "percent", signDisplay: "exceptZero" },
      { style: "currency", currency: ["EUR", "USD", "CHF", "EUR", "JPY"][n % 5] },
      { style: "currency", currency: "usd", currencySign: "accounting", maximumFractionDigits: 0 },
      { maximumSignificantDigits: 3, roundingMode: "floor", useGrouping: false },
    ].map((options) => new Intl.NumberFormat(LOCALES[n % 5], options).formatToParts(NUMBERS[n])),
    new Intl.NumberFormat(LOCALES[n % 2], { notation: "compact" }).formatToParts(3.7 ** n),
  ],
};

export const localTexts = {
  inputs: twenty((n) => n),
  run(n) {
    const locale = [...LOCALES, "sv", "ru"][n % 7];
    const options = { sensitivity: ["base", "accent", "case", "variant"][n % 4], numeric: n > 9 };
    const words = [...TEXTS.slice(0, 9), "A", "ä", "z", "item 10", "item 9"];
    return [
      [...words].sort(new Intl.Collator(locale, options).compare),
      words.map((word) => word.localeCompare("a", locale, options)),
      ["cardinal", "ordinal"].map((type) => new Intl.PluralRules(locale, { type }).select(n)),
      new Intl.RelativeTimeFormat(locale, { numeric: "auto" }).formatToParts(n - 10, "days"),
      new Intl.ListFormat(locale, { type: n % 2 ? "conjunction" : "disjunction" }).format(words.slice(9, 9 + (n % 5))),
    ];
  },
};

const TAGS = ["EN-us", "iw", "zh-TW", "de-CH-u-nu-latn-kn", "sr-Cyrl", "en_US", "", "tlh", "es-419", "en-x-own"];

export const localeOptions = {
  inputs: twenty((n) => n),
  run: (n) =>
    Promise.all(
      [
        () => Intl.getCanonicalLocales(TAGS[n % 10]),
        () => Intl.NumberFormat.supportedLocalesOf([TAGS[n % 10], "fr"]),
        () => `${new Intl.Locale(TAGS[n % 10], n > 9 ? { region: "BR", hourCycle: "h12" } : {}).maximize()}`,
        () => new Date(0).toLocaleString("en", { timeZone: n % 2 ? "Mars/Olympus" : "UTC", month: TEXTS[n % 3] }),
        () => new Date(0).toLocaleDateString("en", n % 2 ? { timeStyle: "short" } : { dateStyle: "long", ...DAY }),
        () => new Intl.DateTimeFormat("en").format(n % 2 ? Number.NaN : 9e15),
        () => (1).toLocaleString("en", n % 2 ? { style: "currency" } : { maximumFractionDigits: 200 }),
      ].map(outcome),
    ),
};

export const segmentsAndNames = {
  inputs: twenty((n) => n),
  run(n) {
    const granularity = ["grapheme", "word", "sentence"][n % 3];
    const segments = new Intl.Segmenter("en", { granularity }).segment(
      "It's 3.5 km, Zoe\u0308! Go 👨‍👩‍👧 🇩🇪.\r\nДа?".slice(n),
    );
    const name = (type, code) =>
      new Intl.DisplayNames(LOCALES[n % 4], { type, fallback: n % 2 ? "none" : "code" }).of(code);
    return [
      [...segments],
      segments.containing(n * 2 - 1) ?? null,
      name("region", ["DE", "US", "419", "XX", "JP"][n % 5]) ?? null,
      name("language", ["fr", "en-GB", "xx", "de-IT", "zh"][n % 5]) ?? null,
      name("script", "Cyrl"),
    ];
  },
};
