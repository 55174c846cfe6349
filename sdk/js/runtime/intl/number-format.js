// `Intl.NumberFormat`. The host rounds and formats the digits, and this file puts them into the locale's pattern.
import { webJson } from "../web-call.js";
import { choice, defined, integer, optionsOf, memoized, resolveLocale, toParts, toText } from "./options.js";
import { unsupported } from "./options.js";

const HALF_MODES = ["halfCeil", "halfFloor", "halfExpand", "halfTrunc", "halfEven"];
const ROUNDING_MODES = ["ceil", "floor", "expand", "trunc", ...HALF_MODES];
const INCREMENTS = [1, 2, 5, 10, 20, 25, 50, 100, 200, 250, 500, 1000, 2000, 2500, 5000];
const DECIMAL = /^[+-]?(?:\d+(?:\.\d+)?|\.\d+)(?:e[+-]?\d{1,3})?$/i;

/** The text around the digits, for options in JSON. */
const patternOf = memoized((options) => webJson("intl.numberPattern", JSON.parse(options)));

/** The numbering system that is in effect for a resolved tag. */
export const numberingSystem = memoized((tag) => {
  const requested = /-nu-(\w+)/.exec(tag)?.[1];
  const localeDefault = patternOf(JSON.stringify({ locale: tag })).numberingSystem;
  if (!requested || requested === localeDefault) return localeDefault;
  const zero = (locale) => toText(webJson("intl.formatNumber", { locale }, "0")[1]);
  // For an unknown numbering system, ICU4X uses the locale's own.
  if (zero(tag) === zero(tag.split("-u-")[0])) throw unsupported(`The numbering system ${requested}`);
  return requested;
});

/** Resolves the digit options of ECMA-402. `min` and `max` are the default numbers of fraction digits. */
export function digitOptions(options, min, max, isCompact = false) {
  const minimumIntegerDigits = integer(options, "minimumIntegerDigits", 1, 21) ?? 1;
  let minFraction = integer(options, "minimumFractionDigits", 0, 100);
  let maxFraction = integer(options, "maximumFractionDigits", 0, 100);
  const minSignificant = integer(options, "minimumSignificantDigits", 1, 21);
  const maxSignificant = integer(options, "maximumSignificantDigits", minSignificant ?? 1, 21);
  const roundingIncrement = integer(options, "roundingIncrement", 1, 5000) ?? 1;
  if (!INCREMENTS.includes(roundingIncrement)) throw new RangeError("roundingIncrement value is out of range");
  const rounding = {
    roundingIncrement,
    roundingMode: choice(options, "roundingMode", ROUNDING_MODES, "halfExpand"),
    roundingPriority: choice(options, "roundingPriority", ["auto", "morePrecision", "lessPrecision"], "auto"),
    trailingZeroDisplay: choice(options, "trailingZeroDisplay", ["auto", "stripIfInteger"], "auto"),
  };
  const hasSignificant = (minSignificant ?? maxSignificant) !== undefined;
  const hasFraction = (minFraction ?? maxFraction) !== undefined;
  const usesBoth = rounding.roundingPriority !== "auto";
  minFraction ??= Math.min(min, maxFraction ?? min);
  maxFraction ??= Math.max(roundingIncrement === 1 ? max : min, minFraction);
  let fraction = { minimumFractionDigits: minFraction, maximumFractionDigits: maxFraction };
  let significant = {
    minimumSignificantDigits: minSignificant ?? 1,
    maximumSignificantDigits: maxSignificant ?? 21,
  };
  if (usesBoth) return checked({ minimumIntegerDigits, ...fraction, ...significant, ...rounding });
  if (hasSignificant) return checked({ minimumIntegerDigits, ...significant, ...rounding });
  if (hasFraction || !isCompact) return checked({ minimumIntegerDigits, ...fraction, ...rounding });
  fraction = { minimumFractionDigits: 0, maximumFractionDigits: 0 };
  significant = { minimumSignificantDigits: 1, maximumSignificantDigits: 2 };
  return checked({ minimumIntegerDigits, ...fraction, ...significant, ...rounding, roundingPriority: "morePrecision" });
}

function checked(digits) {
  const { minimumFractionDigits: minFraction, maximumFractionDigits: maxFraction } = digits;
  const hasIncrement = digits.roundingIncrement !== 1;
  if (hasIncrement && digits.maximumSignificantDigits) throw new TypeError("roundingIncrement needs fraction digits");
  if (minFraction > maxFraction || (hasIncrement && minFraction !== maxFraction))
    throw new RangeError("maximumFractionDigits value is out of range");
  return digits;
}

/** A number, a BigInt or a numeric string as decimal text. Strings keep all their digits. */
export function decimal(value) {
  if (typeof value === "string" && DECIMAL.test(value)) return value.replace(/^\+/, "").replace(/^(-?)\./, "$10.");
  if (typeof value === "object" && value !== null) value = value.valueOf();
  if (typeof value === "bigint") return `${value}`;
  return Object.is(+value, -0) ? "-0" : `${+value}`;
}

function grouping(value, fallback) {
  if (value === undefined || value === "true" || value === "false") return fallback;
  if (value === true) return "always";
  return value ? choice({ useGrouping: value }, "useGrouping", ["min2", "auto", "always"]) : false;
}

/** Splits text into parts of this type and the spaces and direction marks around them. */
function padded(type, text) {
  const [, before, value, after] = /^([\s\p{Cf}]*)(.*?)([\s\p{Cf}]*)$/su.exec(text) ?? [];
  return [
    ["literal", before],
    [type, value],
    ["literal", after],
  ];
}

export class NumberFormat {
  #resolved;
  #forHost;
  #pattern;
  #format;

  constructor(locales = undefined, rawOptions = undefined) {
    const options = optionsOf(rawOptions);
    const { locale, tag } = resolveLocale(locales, options, { nu: options.numberingSystem });
    const style = choice(options, "style", ["decimal", "percent", "currency"], "decimal");
    const code = options.currency === undefined ? undefined : `${options.currency}`.toUpperCase();
    if (code !== undefined && !/^[A-Z]{3}$/.test(code)) throw new RangeError(`Invalid currency code: ${code}`);
    if (style === "currency" && !code) throw new TypeError("Currency code is required with currency style");
    const money = style === "currency" && {
      currency: code,
      currencyDisplay: choice(options, "currencyDisplay", ["symbol", "narrowSymbol", "code"], "symbol"),
      currencySign: choice(options, "currencySign", ["standard", "accounting"], "standard"),
    };
    this.#pattern = patternOf(JSON.stringify({ locale: tag, style, ...money }));
    const notation = choice(options, "notation", ["standard", "compact"], "standard");
    const isCompact = notation === "compact";
    const { currencyDigits } = this.#pattern;
    const [min, max] = money && !isCompact ? [currencyDigits, currencyDigits] : [0, style === "percent" ? 0 : 3];
    const digits = digitOptions(options, min, max, isCompact);
    const compactDisplay = isCompact ? choice(options, "compactDisplay", ["short", "long"], "short") : undefined;
    const useGrouping = grouping(options.useGrouping, isCompact ? "min2" : "auto");
    const signDisplay = choice(options, "signDisplay", ["auto", "never", "always", "exceptZero", "negative"], "auto");
    const layout = { useGrouping, notation, compactDisplay, signDisplay };
    this.#resolved = { locale, numberingSystem: numberingSystem(tag), style, ...money, ...digits, ...layout };
    this.#forHost = { locale: tag, style, ...money, digits, useGrouping: `${useGrouping}`, compactDisplay };
    // CLDR has only short compact patterns for money.
    if (money && isCompact) this.#forHost.compactDisplay = "short";
  }

  /** Returns whether the rounded number counts as zero, and its parts without a sign. */
  #digits(text) {
    if (text === "NaN") return [true, [["nan", text]]];
    if (text.endsWith("Infinity")) return [false, [["infinity", "∞"]]];
    const [isZero, parts] = webJson("intl.formatNumber", this.#forHost, text);
    if (!this.#forHost.compactDisplay) return [isZero, parts];
    return [isZero, parts.flatMap((part) => (part[0] === "literal" ? padded("compact", part[1]) : [part]))];
  }

  #parts(value) {
    const text = decimal(value);
    const [isZero, digits] = this.#digits(text);
    const { signDisplay } = this.#resolved;
    const isNegative = text[0] === "-";
    const showsSign = { auto: isNegative, always: true, exceptZero: !isZero, negative: isNegative && !isZero };
    const { unsigned, signed, minusSign, plusSign, currency } = this.#pattern;
    let pattern = unsigned;
    // An accounting pattern has parentheses instead of a sign.
    if (showsSign[signDisplay]) pattern = signed && (isNegative || /[-−]/.test(signed)) ? signed : `-${unsigned}`;
    if (pattern === "#") return digits;
    return pattern.split(/([#¤−%٪-])/).flatMap((token) => {
      if (token === "#") return digits;
      if (token === "¤") return [["currency", currency]];
      if (token === "%" || token === "٪") return [["percentSign", token]];
      if (token !== "-" && token !== "−") return [["literal", token]];
      return isNegative ? padded("minusSign", minusSign) : padded("plusSign", plusSign);
    });
  }

  get format() {
    return (this.#format ??= (value) => toText(this.#parts(value)));
  }

  formatToParts(value) {
    return toParts(this.#parts(value).filter(([, text]) => text));
  }

  resolvedOptions() {
    return defined(this.#resolved);
  }
}
