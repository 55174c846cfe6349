// A time series as SVG. The plot stretches to its box, and the labels are HTML, so nothing has to be measured.
import { fill, h, svg } from "../core/dom.js";
import * as format from "../core/format.js";

/**
 * @typedef {{ name: string, values: (number | null | undefined)[], tone?: Tone }} Series a missing value leaves a gap
 */

/**
 * @param {string} title @param {format.Moment[]} times evenly spaced @param {Series[]} series
 * @param {{ unit?: (value: number) => string, bars?: boolean, max?: number }} [options] later bars cover earlier ones
 */
export function chart(title, times, series, { unit = format.compact, bars, max } = {}) {
  const peaks = series.map(({ values }) => Math.max(0, ...values.map((value) => value ?? 0)));
  const peak = Math.max(...peaks, 0) || 1;
  const magnitude = unit === format.bytes ? 2 ** Math.floor(Math.log2(peak)) : 10 ** Math.floor(Math.log10(peak));
  const top = max ?? magnitude * ([1, 2, 3, 4, 6, 8].find((step) => step * magnitude >= peak) ?? 10);
  const y = (/** @type {number} */ value) => (100 - (Math.min(value, top) / top) * 100).toFixed(2);
  const colour = (/** @type {number} */ nth) => series[nth].tone ?? `series-${nth % 6}`;
  const isLong = +new Date(times.at(-1) ?? 0) - +new Date(times[0]) > 86_400_000;
  const label = (/** @type {number} */ at) =>
    at in times ? format.dateTime(times[at]).slice(isLong ? 5 : 11, 16) : "";

  const paths = series.map(({ values }, nth) => {
    const steps = values.map((value, at) => {
      if (value == null) return "";
      if (bars) return value ? `M${at + 0.15} 100V${y(Math.max(value, top / 40))}h.7V100z` : "";
      return `${values[at - 1] == null ? "M" : "L"}${at + 0.5} ${y(value)}h0`;
    });
    const path = (/** @type {string} */ kind, /** @type {string[]} */ parts) =>
      svg("path", { class: `${kind} ${colour(nth)}`, d: parts.join("") });
    const alone = steps.filter((_, at) => !steps[at - 1] && !steps[at + 1]);
    return bars ? path("bars", steps) : [path("line", steps), path("line dots", alone)];
  });
  const cursor = svg("path", { class: "cursor" });
  const summary = series.map(({ name }, nth) => `${name}: at most ${unit(peaks[nth])}`).join(". ");
  const box = {
    viewBox: `0 0 ${times.length || 1} 100`,
    preserveAspectRatio: "none",
    role: "img",
    "aria-label": `${title}. ${summary}`,
  };
  const rules = svg("path", { class: "rules", d: [0, 50, 100].map((at) => `M0 ${at}H${times.length || 1}`).join("") });
  const plot = svg("svg", box, rules, paths, cursor);

  const legend = h("div.legend");
  /** Shows the values at one time. @param {number} at -1 for none */
  function point(at) {
    cursor.setAttribute("d", at < 0 ? "" : `M${at + 0.5} 0V100`);
    const value = (/** @type {Series} */ { values }) => values[at] != null && h("b", unit(values[at]));
    const entries = series.map((item, nth) => h("span", { class: colour(nth) }, h("bdi", item.name), value(item)));
    fill(legend, entries, label(at));
  }
  point(-1);
  plot.addEventListener("pointerleave", () => point(-1));
  plot.addEventListener("pointermove", (event) => {
    const { left, width } = plot.getBoundingClientRect();
    const { clientX } = /** @type {PointerEvent} */ (event);
    point(Math.floor(((clientX - left) / width) * times.length));
  });
  const axis = (/** @type {string} */ name, /** @type {string[]} */ labels) =>
    h(
      "div",
      { class: name, "aria-hidden": "true" },
      labels.map((item) => h("span", item)),
    );
  const ticks = [top, top / 2, 0].map((value) => (unit === format.compact && value % 1 ? "" : unit(value)));
  const axes = [axis("y", ticks), plot, axis("x", [0, times.length >> 1, times.length - 1].map(label))];
  return h("figure.card.chart", h("figcaption", title), h("div.plot", axes), legend);
}
