// Where an invocation spent its time: a bar, and a legend with the same numbers as text.
import { card, format, h } from "../../ui.js";

/** @param {NonNullable<import("./lines.js").Invocation["timing"]>} timing */
export function timeSplit(timing) {
  const parts = [
    { name: "Queue", tone: "series-2", micros: timing.queue_us, calls: 0 },
    { name: "CPU", tone: "series-0", micros: timing.cpu_us, calls: 0 },
    { name: "SQL", tone: "series-1", micros: timing.sql_us, calls: timing.sql_calls },
    { name: "Fetch", tone: "series-4", micros: timing.fetch_us, calls: timing.fetch_calls },
    { name: "Other waiting", tone: "series-5", micros: timing.other_us, calls: timing.other_calls },
  ].filter(({ micros, calls }) => micros > 0 || calls > 0);
  const total = parts.reduce((sum, { micros }) => sum + micros, 0);
  if (total === 0) return;
  const segments = parts.map(({ name, tone, micros }) =>
    h("i", { class: tone, title: name, style: { "--length": `${(micros / total) * 100}%` } }),
  );
  const entries = parts.map(({ name, tone, micros, calls }) =>
    h(
      "li",
      h("span", { class: tone }, `${name} `),
      h("b", format.duration(micros / 1000)),
      calls > 0 && `, ${format.plural(calls, "call")}`,
    ),
  );
  const body = [h("div.time-bar", { "aria-hidden": "true" }, segments), h("ul.legend.time-legend", entries)];
  return card("Time", body, h("small.muted", `${format.duration(total / 1000)} in total`));
}
