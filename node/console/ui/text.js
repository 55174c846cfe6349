// Shows text that users wrote, whatever its length, direction or content.
import { h } from "../core/dom.js";
import * as format from "../core/format.js";
import { dialog } from "./dialog.js";
import { button } from "./form.js";
import { toast } from "./page.js";

/** Splits a long block, at line ends if possible, so that only visible parts are laid out. A megabyte takes seconds. */
const BLOCK_PARTS = /.{1,20000}(\n|$)|.{1,20000}/gsu;

/** Spells out the control characters that would reorder the surrounding text. @param {string} value */
const visible = (value) =>
  value.replace(/[\u202a-\u202e\u2066-\u2069]/g, (char) => `\\u${char.charCodeAt(0).toString(16)}`);

/**
 * Shows user text with bidirectional isolation. Beyond `max` characters it is truncated, and a button shows the rest.
 * @param {string} value
 */
export function text(value, max = 200) {
  if (value.length <= max) return h("bdi", visible(value));
  const showAll = () => dialog(format.plural(value.length, "character"), code(value), { wide: true });
  const start = h("bdi", visible(value.slice(0, max).toWellFormed()));
  return h("span", start, "… ", button("Show all", showAll, { kind: "link" }));
}

/** @param {string} value */
export function copyButton(value, label = "Copy") {
  const copy = async () => {
    if (!navigator.clipboard)
      throw new Error("The browser allows copying only on HTTPS or localhost. Select the text instead.");
    await navigator.clipboard.writeText(value);
    toast("Copied");
  };
  return button(label, copy, { icon: "copy", kind: "icon small" });
}

/** A block of code or output, with a copy button. @param {string} value */
export function code(value) {
  const parts = visible(value).match(BLOCK_PARTS) ?? [];
  const content = parts.length > 1 ? parts.map((part) => h("span", part)) : parts;
  return h("div.code", h("pre", { tabindex: 0 }, content), copyButton(value));
}

/** `5 min ago`, with the exact time as a tooltip. @param {format.Moment | null | undefined} moment */
export const ago = (moment, otherwise = "Never") =>
  moment ? h("time", { title: format.dateTime(moment) }, format.relative(moment)) : h("span.muted", otherwise);
