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

/** @param {HTMLFormElement} element */
const valuesOf = (element) => /** @type {Record<string, string>} */ (Object.fromEntries(new FormData(element)));

/**
 * A form, which Ctrl-Enter also submits. If the action throws, the form shows the error and keeps its input.
 * @param {Child} fields @param {string} label of the submit button
 * @param {(values: Record<string, string>) => unknown} action
 * @param {{ danger?: boolean, buttons?: Child }} [options]
 */
export function form(fields, label, action, { danger, buttons } = {}) {
  const problem = h("div", { role: "alert" });
  const submit = h("button.button.primary", { type: "submit", class: danger && "danger" }, label);
  const element = h("form.stack", fields, problem, h("div.row.buttons", buttons, submit));
  element.addEventListener("submit", (event) => {
    event.preventDefault();
    fill(problem);
    busy(submit, () => action(valuesOf(element))).catch((error) =>
      // Falls back to a toast if the user has closed the dialog or left the page.
      element.isConnected ? fill(problem, notice("bad", messageOf(error))) : report(error),
    );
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
