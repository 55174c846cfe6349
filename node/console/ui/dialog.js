// Modal dialogs.
import { h } from "../core/dom.js";
import { button, form } from "./form.js";
import { text } from "./text.js";

/**
 * Opens a dialog. Leaving the view closes it.
 * @param {Child} title @param {Child} body @param {{ wide?: boolean }} [options]
 */
export function dialog(title, body, { wide } = {}) {
  const heading = h("h2", title);
  const close = button("Close", () => element.close(), { icon: "close", kind: "icon close" });
  const stayIfBusy = (/** @type {Event} */ event) => close.ariaDisabled && event.preventDefault();
  /** @type {HTMLDialogElement} */
  const element = h(
    "dialog",
    { class: wide && "wide", "aria-label": heading.textContent, onclose: () => element.remove() },
    h("div.row.spread", heading, close),
    h("div.stack", body),
  );
  element.addEventListener("cancel", stayIfBusy);
  // Browsers ignore the refusal of a second `cancel`, but not that of its key.
  const onKey = (/** @type {KeyboardEvent} */ event) => event.key === "Escape" && element.open && stayIfBusy(event);
  addEventListener("keydown", onKey);
  element.addEventListener("close", () => removeEventListener("keydown", onKey));
  document.body.append(element);
  element.showModal();
  /** @type {HTMLElement | null} */ (
    element.querySelector("input:not([type=checkbox]), textarea, select, .cancel")
  )?.focus();
  return element;
}

/**
 * A form in a dialog, which closes once the action succeeds. Resolves to whether it did. An action that calls
 * `allowCancel` must stop at its signal.
 * @param {Child} title @param {Child} fields @param {string} label of the submit button
 * @param {(values: Record<string, string>, closed: AbortSignal) => unknown} action
 * @param {{ danger?: boolean, wide?: boolean }} [options]
 * @returns {Promise<boolean>}
 */
export function formDialog(title, fields, label, action, { danger, wide } = {}) {
  const closed = new AbortController();
  /** @param {Record<string, string>} values */
  async function submit(values) {
    await action(values, closed.signal);
    element.close("done");
  }
  const buttons = button("Cancel", () => element.close(), { kind: "cancel" });
  /** @type {HTMLDialogElement} */
  const element = dialog(title, form(fields, label, submit, { danger, buttons }), { wide });
  element.addEventListener("close", () => closed.abort());
  return new Promise((done) => element.addEventListener("close", () => done(element.returnValue === "done")));
}

/**
 * Asks before an action, as in `confirm("Delete secret", name, "Functions can no longer read it.", action)`. Resolves
 * to whether the action ran.
 * @param {string} label @param {string} target @param {Child} consequence
 * @param {(values: Record<string, string>) => unknown} action @param {{ danger?: boolean }} [options]
 */
export const confirm = (label, target, consequence, action, { danger = true } = {}) =>
  formDialog([label, " ", h("code", text(target, 120)), "?"], h("div.muted", consequence), label, action, { danger });
