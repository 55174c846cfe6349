// `Intl.Segmenter`.
import { webJson } from "../web-call.js";
import { choice, optionsOf, resolveLocale } from "./options.js";

/** This many code units always fit into one call of the host. */
const WINDOW = 20_000;

/** @param {string} input @param {string} granularity */
function* segments(input, granularity) {
  for (let index = 0; index < input.length; ) {
    const start = index;
    const ends = webJson("intl.segment", granularity, input.slice(start, start + WINDOW).toWellFormed());
    // The last boundaries may depend on the text after the window, so the next window finds them again.
    if (start + WINDOW < input.length) ends.length = Math.max(ends.length - 3, 1);
    for (const end of ends) {
      const found = { segment: input.slice(index, start + end), index, input };
      // ICU4X's own classification misses words that end in a combining mark.
      yield granularity === "word" ? { ...found, isWordLike: /[\p{L}\p{Nd}]/u.test(found.segment) } : found;
      index = start + end;
    }
  }
}

export class Segmenter {
  #options;

  /** @param {unknown} [locales] @param {unknown} [rawOptions] */
  constructor(locales, rawOptions) {
    const options = optionsOf(rawOptions);
    const granularity = choice(options, "granularity", ["grapheme", "word", "sentence"], "grapheme");
    this.#options = { locale: resolveLocale(locales, options).locale, granularity };
  }

  /** @param {unknown} text */
  segment(text) {
    const all = () => segments(`${text}`, this.#options.granularity);
    const containing = (at = 0) => all().find(({ index, segment }) => at >= index && at < index + segment.length);
    return { [Symbol.iterator]: all, containing };
  }

  resolvedOptions() {
    return { ...this.#options };
  }
}
