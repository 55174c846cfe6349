// Charts of the invocations of a namespace or a function.
import { chart, format, h, silentNodes } from "../../ui.js";

/** @param {Schemas["Stats"]} stats */
export function trafficCharts({ points, silent }) {
  const times = points.map(({ at }) => at);
  /** @param {string} name @param {keyof Schemas["Traffic"]} field @param {Tone} tone */
  const series = (name, field, tone) => ({ name, tone, values: points.map((point) => point[field]) });
  const charts = [
    chart("Invocations per minute", times, [series("All", "invocations", "info"), series("Failed", "failed", "bad")], {
      bars: true,
    }),
    chart("Duration", times, [series("95th percentile", "p95_ms", "info"), series("Mean", "mean_ms", "good")], {
      unit: format.duration,
    }),
  ];
  return [silentNodes(silent), h("div.columns", charts)];
}
