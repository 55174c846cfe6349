// The building blocks of a page, and its loading, empty and error states.
import { ApiError } from "../core/api.js";
import { fill, h, hasSelection } from "../core/dom.js";
import * as format from "../core/format.js";
import { events } from "../core/session.js";
import { button } from "./form.js";
import { icon } from "./icons.js";
import { text } from "./text.js";

/** Shows a string as user text, and anything else as it is. @param {Child} value */
export const shown = (value) => (typeof value === "string" ? text(value) : value);

/**
 * @param {Child} title
 * @param {{ about?: Child, actions?: Child, badges?: Child, parent?: [title: string, href: string] }} [options]
 */
export function header(title, { about, actions, badges, parent } = {}) {
  const back = parent && h("a.parent", { href: parent[1] }, parent[0]);
  const heading = h("div.row", h("h1", { tabindex: -1 }, shown(title)), badges);
  return h("div.page-header.row.spread", h("div", back, heading, about && h("p.muted", about)), h("div.row", actions));
}

/**
 * Links that set the parameter `tab`. The first tab is the default, and `false` hides one.
 * @template {string} Id
 * @param {View} view @param {Record<Id, string | false>} titles @param {string[]} [keep] parameters that all tabs share
 */
export function tabs(view, titles, keep = []) {
  const ids = /** @type {Id[]} */ (Object.keys(titles)).filter((id) => titles[id]);
  const current = ids.find((id) => id === view.query.get("tab")) ?? ids[0];
  const dropped = Object.fromEntries(
    [...view.query.keys()].filter((name) => !keep.includes(name)).map((name) => [name, ""]),
  );
  const tab = (/** @type {Id} */ id) =>
    h("a", { href: view.href({ ...dropped, tab: id }), "aria-current": id === current && "page" }, titles[id]);
  return { current, element: h("nav.tabs", { "aria-label": "Tabs" }, ids.map(tab)) };
}

/**
 * A titled box. Tables reach its edges, and other content is padded.
 * @param {Child} title @param {Child} body @param {Child} [actions]
 */
export const card = (title, body, actions) =>
  h(
    "section.card",
    h("div.card-header.row.spread", h("h2", title), h("div.row", actions)),
    h("div.card-body.stack", body),
  );

/** @param {Child} label @param {Tone} [tone] */
export const badge = (label, tone = "neutral") => h("span.badge", { class: tone }, label);

/**
 * A large number. Put several in a `div.stats`.
 * @param {string} label @param {Child} value @param {Child} [detail] @param {Tone} [tone]
 */
export const stat = (label, value, detail, tone) =>
  h("div.card.stat", { class: tone }, h("span.muted", label), h("strong", value), h("small.muted", detail));

/** A bar that changes colour as it fills. @param {number} fraction @param {string} label */
export function meter(fraction, label) {
  const value = Math.round(Math.min(fraction, 1) * 100);
  const tone = fraction >= 0.9 ? "bad" : fraction >= 0.75 ? "warn" : "info";
  return h("div.meter", {
    class: tone,
    role: "meter",
    "aria-label": label,
    "aria-valuenow": value,
    style: { "--value": `${value}%` },
  });
}

/** Names and values. Empty values are omitted. @param {Record<string, Child>} values */
export function facts(values) {
  const present = Object.entries(values).filter(([, value]) => value !== false && (value ?? "") !== "");
  const entries = present.map(([name, value]) => h("div", h("dt", text(name)), h("dd", shown(value))));
  return h("dl.facts", entries);
}

/** @param {Tone} tone @param {Child[]} content */
export function notice(tone, ...content) {
  const symbol = icon({ good: "check", info: "info", neutral: "info", warn: "warning", bad: "warning" }[tone]);
  const parts = content.map((part) => (typeof part === "string" ? text(part, 600) : part));
  return h("div.notice", { class: tone }, symbol, h("div", parts));
}

/** Names the nodes whose data a response lacks. @param {string[]} [silent] */
export const silentNodes = (silent = []) =>
  silent.length > 0 && notice("warn", `This is incomplete, because these nodes did not respond: ${silent.join(", ")}.`);

/** A message at the top. A warning stays until it is dismissed. @param {string} message @param {Tone} [tone] */
export function toast(message, tone = "good") {
  const element = notice(tone, message);
  const toasts = /** @type {HTMLElement} */ (document.getElementById("toasts"));
  for (const old of [...toasts.querySelectorAll(".notice:not(.warn)")].slice(0, -2)) old.remove();
  toasts.append(element);
  if (tone === "warn") element.append(button("Dismiss", () => element.remove(), { icon: "close", kind: "icon small" }));
  else setTimeout(() => element.remove(), tone === "good" ? 4000 : 10_000);
}

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

export const loading = () =>
  h("div.skeleton", { role: "status", "aria-busy": "true", "aria-label": "Loading" }, h("i"), h("i"), h("i"));

/**
 * @param {Child} title @param {Child} advice how to fill the list @param {Child[]} more such as a command or a button
 */
export const empty = (title, advice, ...more) => h("div.state", h("strong", title), h("p.muted", advice), more);

/** If the node did not respond, it retries when the node is back. @param {unknown} error @param {() => unknown} retry */
export function errorState(error, retry) {
  const element = h(
    "div.state.failed",
    { role: "alert" },
    h("strong", "This could not be loaded"),
    h("p.muted", text(messageOf(error), 600)),
    button("Try again", retry),
  );
  if (error instanceof ApiError && error.code === "UNREACHABLE")
    events.addEventListener("connection", () => element.isConnected && retry(), { once: true });
  return element;
}

/** Says that the data after it is old, and greys it out. @param {number} loadedAt @param {unknown} reason */
export function staleNotice(loadedAt, reason) {
  const element = notice("warn", `This is out of date. It is from ${format.dateTime(loadedAt)}. ${messageOf(reason)}`);
  element.classList.add("stale-notice");
  return element;
}

/** After this long, a region says that its refreshes are paused. */
const PAUSE_NOTICE_MILLIS = 30_000;

/**
 * A part of a page that loads by itself, with a loading and an error state.
 * @param {View} view @param {() => Promise<Child>} load @param {number} [refreshMillis]
 */
export function region(view, load, refreshMillis) {
  const element = h("div.region.stack", loading());
  let latest = 0;
  /** When the content was loaded, or 0 without any. */
  let loadedAt = 0;
  /** @param {unknown} reason */
  function markStale(reason) {
    element.querySelector(":scope > .stale-notice")?.remove();
    element.prepend(staleNotice(loadedAt, reason));
  }
  /** @param {boolean} isRefresh if so, an error leaves the previous content visible */
  async function update(isRefresh) {
    const turn = ++latest;
    const isCurrent = () => turn === latest && !view.signal.aborted;
    try {
      const content = await load();
      if (!isCurrent()) return;
      loadedAt = Date.now();
      fill(element, content);
    } catch (error) {
      if (!isCurrent()) return;
      if (isRefresh && loadedAt) return markStale(error);
      loadedAt = 0;
      fill(element, errorState(error, reload));
    }
  }
  const reload = () => update(false);
  const first = reload();
  // Refreshes pause while text is selected or a dialog is open. A dialog returns the focus to the button that opened
  // it, which a refresh would replace.
  async function refresh() {
    if (document.querySelector("dialog")) return;
    if (!hasSelection(element)) return update(true);
    if (loadedAt && Date.now() - loadedAt > PAUSE_NOTICE_MILLIS) markStale("Updates pause while text is selected.");
  }
  if (refreshMillis) first.then(() => view.every(refreshMillis, refresh));
  return Object.assign(element, { reload });
}
