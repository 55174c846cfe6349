// Builds DOM nodes. Strings always become text nodes, never markup.

/**
 * Creates an element, as in `h("a.button", { href }, "Open")`. Attributes named `on…` are listeners, and `false`,
 * `null` and `undefined` are omitted, both as attributes and as children.
 * @template {string} S
 * @param {S} tag the element's name, followed by classes
 * @param {Attributes | Child} [first]
 * @param {Child[]} children
 */
export function h(tag, first, ...children) {
  const [name, ...classes] = tag.split(".");
  const element = build(document.createElement(name), first, children);
  element.classList.add(...classes);
  return /** @type {ElementOf<S>} */ (element);
}

/** Like `h`, for SVG. @param {string} name @param {Attributes} attributes @param {Child[]} children */
export const svg = (name, attributes, ...children) =>
  build(document.createElementNS("http://www.w3.org/2000/svg", name), attributes, children);

/** @param {HTMLElement | SVGElement} element @param {Attributes | Child} first @param {Child[]} children */
function build(element, first, children) {
  const hasAttributes = first?.constructor === Object;
  for (const [name, value] of Object.entries(hasAttributes ? first : {})) {
    if (value === false || value == null) continue;
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (name !== "style") element.setAttribute(name, value === true ? "" : value);
    // Styles use `setProperty`, because the Content Security Policy forbids the style attribute.
    else for (const [property, setting] of Object.entries(value)) element.style.setProperty(property, setting);
  }
  element.append(...nodes(hasAttributes ? children : [/** @type {Child} */ (first), children]));
  return element;
}

/** @param {Child} child @returns {(Node | string)[]} */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (child == null || typeof child === "boolean") return [];
  return [child instanceof Node ? child : String(child)];
}

/** What tells a control from others. @param {Element} control */
const identity = (control) =>
  `${control.tagName} ${control.ariaLabel ?? control.getAttribute("name") ?? control.getAttribute("href") ?? control.textContent}`;

/**
 * Notes where the focus is, and returns a function that restores it. The focus never moves to another row of a table,
 * where the next key would act on the wrong thing.
 * @param {Element} element
 */
function noteFocus(element) {
  const controls = () => [...element.querySelectorAll("a, button, input, select, textarea, [tabindex]")];
  const focused = /** @type {Element} */ (document.activeElement);
  const position = controls().indexOf(focused);
  if (position < 0) return () => {};
  const twins = () => controls().filter((control) => identity(control) === identity(focused));
  const wasUnique = twins().length === 1;
  const wasInRow = focused.closest("tbody");
  return () => {
    const same = wasUnique && twins().length === 1 ? twins()[0] : undefined;
    const successor = controls()[position];
    const other = wasInRow || successor?.closest("tbody") ? element.querySelector(".scroll") : successor;
    /** @type {HTMLElement | null} */ (focused.isConnected ? focused : (same ?? other))?.focus({ preventScroll: true });
  };
}

/**
 * Replaces the children of an element. Keyboard focus and horizontal scrolling keep their position.
 * @template {Element} E
 * @param {E} element @param {Child[]} children
 */
export function fill(element, ...children) {
  const restoreFocus = noteFocus(element);
  const offsets = [...element.querySelectorAll(".scroll")].map((scroller) => scroller.scrollLeft);
  element.replaceChildren(...nodes(children));
  restoreFocus();
  for (const [at, scroller] of element.querySelectorAll(".scroll").entries())
    if (offsets[at]) scroller.scrollLeft = offsets[at];
  return element;
}

/** Loads the styles of a page: `await stylesheet(import.meta.resolve("./page.css"))`. @param {string} href */
export const stylesheet = (href) =>
  new Promise((done) => document.head.append(h("link", { rel: "stylesheet", href, onload: done, onerror: done })));

/** Offers data as a download. @param {string} name @param {BlobPart} data */
export function saveFile(name, data) {
  const href = URL.createObjectURL(new Blob([data], { type: "application/octet-stream" }));
  h("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

/** Whether the user has selected text in an element, which a refresh would undo. @param {Element} element */
export function hasSelection(element) {
  const selection = getSelection();
  return selection?.type === "Range" && element.contains(selection.anchorNode);
}
