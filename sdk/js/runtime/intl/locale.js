// `Intl.Locale`.
import { choice, defined, describe, flag, keywordsOf, optionsOf, withKeywords } from "./options.js";

const KEYWORDS = { calendar: "ca", collation: "co", hourCycle: "hc", caseFirst: "kf", numberingSystem: "nu" };

function subtags(baseName) {
  const [, language, script, region, variants] =
    /^([a-z]+)(?:-([A-Z][a-z]{3}))?(?:-([A-Z]{2}|\d{3})\b)?(?:-(.*))?$/.exec(baseName) ?? [];
  return { language, script, region, variants };
}

export class Locale {
  #tag;

  constructor(tag, rawOptions = undefined) {
    if (typeof tag !== "string" && Object(tag) !== tag) throw new TypeError("Intl.Locale needs a language tag");
    const options = optionsOf(rawOptions);
    const parsed = describe(`${tag}`);
    const baseName = Object.entries(subtags(parsed.baseName)).flatMap(([name, value]) => options[name] ?? value ?? []);
    choice(options, "hourCycle", ["h11", "h12", "h23", "h24"]);
    choice(options, "caseFirst", ["upper", "lower", "false"]);
    const changes = { kn: flag(options.numeric), fw: options.firstDayOfWeek };
    for (const [name, key] of Object.entries(KEYWORDS)) changes[key] = options[name];
    const unicode = withKeywords("und", { ...keywordsOf(parsed.tag), ...defined(changes) }).slice(3);
    const others = parsed.tag.slice(parsed.baseName.length).replace(/(?<!-x-.*)-u(?:-\w{2,})+/, "");
    this.#tag = describe(baseName.join("-") + unicode + others).tag;
  }

  #withBase(baseName) {
    return new Locale(baseName + this.#tag.slice(this.baseName.length));
  }

  get baseName() {
    return describe(this.#tag).baseName;
  }

  get numeric() {
    return keywordsOf(this.#tag).kn === "true";
  }

  get [Symbol.toStringTag]() {
    return "Intl.Locale";
  }

  getWeekInfo() {
    const { firstDay, weekend } = describe(this.#tag).week;
    return { firstDay, weekend: [...weekend] };
  }

  maximize() {
    return this.#withBase(describe(this.#tag).maximal);
  }

  minimize() {
    return this.#withBase(describe(this.#tag).minimal);
  }

  toString() {
    return this.#tag;
  }
}

for (const name of ["language", "script", "region", "variants", ...Object.keys(KEYWORDS)]) {
  Object.defineProperty(Locale.prototype, name, {
    configurable: true,
    get() {
      return name in KEYWORDS ? keywordsOf(`${this}`)[KEYWORDS[name]] : subtags(this.baseName)[name];
    },
  });
}
