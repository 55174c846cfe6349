// Buttons, fields and forms.
import { fill, h } from "../core/dom.js";
import { icon } from "./icons.js";
import { messageOf, notice, toast } from "./page.js";

/** @param {Error} error */
const report = (error) => error.name === "AbortError" || toast(messageOf(error), "bad");

/**
 * Runs an action unless it is already running. It sets `aria-disabled`, because `disabled` would drop the focus.
 * @param {Element} control @param {() => unknown} action
 */
async function busy(control, action) {
  if (control.ariaDisabled) return;
  control.ariaDisabled = "true";
  try {
    await action();
  } finally {
    control.ariaDisabled = null;
  }
}

/**
 * A button. An error of its action becomes a toast.
 * @param {string} label @param {() => unknown} action
 * @param {{ kind?: string, icon?: string, disabled?: boolean, label?: string }} [options] `kind`: any of `primary`,
 *   `danger`, `small`, `link`, and `icon`, which shows only the icon. `label`: a longer name for screen readers.
 */
export function button(label, action, { kind = "", ...options } = {}) {
  const title = kind.includes("icon") && label;
  const onclick = () => busy(element, action).catch(report);
  const attributes = {
    type: "button",
    class: kind,
    disabled: options.disabled,
    title,
    "aria-label": options.label ?? title,
    onclick,
  };
  /** @type {HTMLButtonElement} */
  const element = h("button.button", attributes, options.icon && icon(options.icon), !title && label);
  return element;
}

/** A labelled control. @param {string} label @param {Child} control @param {Child} [hint] */
export const field = (label, control, hint) => h("label.field", h("span", label), control, hint && h("small", hint));

/** @param {string} name @param {Attributes} [attributes] */
export const input = (name, attributes) =>
  h("input", { name, autocomplete: "off", spellcheck: "false", ...attributes });

/** @param {string} name @param {string} [value] @param {Attributes} [attributes] */
export const textarea = (name, value, attributes) =>
  h("textarea", { name, rows: 6, spellcheck: "false", ...attributes }, value);

/**
 * @param {string} name @param {Record<string, string>} options labels by value @param {string | null} [value]
 * @param {Attributes} [attributes]
 */
export function select(name, options, value, attributes) {
  const all = Object.entries(options).map(([option, label]) =>
    h("option", { value: option, selected: option === value }, label),
  );
  return h("select", { name, ...attributes }, all);
}

/** Its value in a form is `on`, or absent. @param {string} name @param {Child} label @param {boolean} [checked] */
export const checkbox = (name, label, checked) =>
  h("label.checkbox", h("input", { type: "checkbox", name, checked }), h("span", label));

/** A form's values. One-line fields are trimmed, unless they have the class `exact`. @param {HTMLFormElement} element */
function valuesOf(element) {
  const values = /** @type {Record<string, string>} */ (Object.fromEntries(new FormData(element)));
  for (const { name, value } of /** @type {NodeListOf<HTMLInputElement>} */ (
    element.querySelectorAll("input:not(.exact)")
  ))
    if (typeof values[name] === "string") values[name] = value.trim();
  return values;
}

/** Enables or disables the controls with the class `cancel` or `close`. @param {Element} inside a form @param {boolean} isAllowed */
export function allowCancel(inside, isAllowed) {
  for (const exit of (inside.closest("dialog") ?? inside).querySelectorAll(".cancel, .close"))
    exit.ariaDisabled = isAllowed ? null : "true";
}

/**
 * A form, which Ctrl-Enter also submits. If the action throws, the form shows the error and keeps its input. It cannot
 * be cancelled while the action runs.
 * @param {Child} fields @param {string} label of the submit button
 * @param {(values: Record<string, string>) => unknown} action
 * @param {{ danger?: boolean, buttons?: Child }} [options]
 */
export function form(fields, label, action, { danger, buttons } = {}) {
  const problem = h("div", { role: "alert" });
  const submit = h("button.button.primary", { type: "submit", class: danger && "danger" }, label);
  const element = h("form.stack", fields, problem, h("div.row.buttons", buttons, submit));
  /** @param {Error} error */
  function show(error) {
    // Falls back to a toast if the user has closed the dialog or left the page.
    if (!element.isConnected) return report(error);
    const isConflict = "code" in error && error.code === "CONFLICT" && element.closest("dialog");
    const advice = isConflict && h("p", "To act on the current state, cancel and start again.");
    fill(problem, notice("bad", messageOf(error), advice)).scrollIntoView({ block: "nearest" });
  }
  async function run() {
    allowCancel(element, false);
    fill(problem);
    const isLocked = () => element.querySelector("button.cancel[aria-disabled]");
    const timer = setTimeout(
      () => isLocked() && fill(problem, notice("info", "Waiting for the node. This cannot be cancelled now.")),
      3000,
    );
    try {
      await action(valuesOf(element));
    } finally {
      clearTimeout(timer);
      fill(problem);
      allowCancel(element, true);
    }
  }
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    busy(submit, run).catch(show);
  });
  element.addEventListener("keydown", (event) => {
    // Ignores key repeats, so that holding the keys does not also submit a confirmation dialog that the form opens.
    if (event.key === "Enter" && !event.repeat && (event.ctrlKey || event.metaKey)) element.requestSubmit();
  });
  return element;
}

/**
 * A bar of filters. Each control starts with the URL parameter of its name, and updates it.
 * @param {View} view @param {Child} fields @param {() => unknown} changed
 */
export function filters(view, fields, changed) {
  const element = h("form.row.filters", { onsubmit: (/** @type {Event} */ event) => event.preventDefault() }, fields);
  for (const [name, value] of view.query) {
    const control = /** @type {HTMLInputElement | null} */ (element.querySelector(`[name="${CSS.escape(name)}"]`));
    if (control instanceof HTMLSelectElement && ![...control.options].some((option) => option.value === value))
      control.add(new Option(value));
    if (control) control.value = value;
  }
  let timer = 0;
  element.addEventListener("input", () => {
    clearTimeout(timer);
    timer = setTimeout(() => view.signal.aborted || (view.setQuery(valuesOf(element)), changed()), 200);
  });
  return element;
}
