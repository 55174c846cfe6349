// How the names of stores and keys are shown.
import { text } from "../../ui.js";

/** Characters that show nothing, or change the text around them. Joiners are left, because emoji and scripts need them. */
export const HIDDEN = /(?![\u200c\u200d])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

/** Splits `kv:ID` or `r2:BUCKET`. @param {string} store */
export const parseStore = (store) => ({
  kind: store.startsWith("kv:") ? "KV namespace" : "R2 bucket",
  name: store.slice(store.indexOf(":") + 1),
});

/**
 * Shows a name. One that would look like another name, or like none, is written as a JavaScript string.
 * @param {string} name @param {number} [max] the characters after which it is cut
 */
export function exact(name, max = Infinity) {
  const isPlain = /^[^\s"](.*\S)?$/su.test(name) && name.search(HIDDEN) < 0;
  const spell = (/** @type {string} */ char) => char.replace(/./gs, (unit) => `\\u${hex(unit.charCodeAt(0), 4)}`);
  return text(isPlain ? name : JSON.stringify(name).replace(HIDDEN, spell), max);
}

/** @param {number} number @param {number} digits */
export const hex = (number, digits) => number.toString(16).padStart(digits, "0");
