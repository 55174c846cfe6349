// Charts of the invocations of a namespace or a function.
import { chart, format, h, silentNodes } from "../../ui.js";

export const RESTART_NOTE = "Counts and charts start again when a node restarts.";

/** @param {Schemas["Stats"]} stats */
export function trafficCharts({ points, silent }) {
  const times = points.map(({ at }) => at);
  /** @param {string} name @param {keyof Schemas["Traffic"]} field @param {Tone} tone */
  const series = (name, field, tone) => ({ name, tone, values: points.map((point) => point[field]) });
  const durations = [series("95th percentile (estimate)", "p95_ms", "neutral"), series("Mean", "mean_ms", "info")];
  const charts = [
    chart("Invocations per minute", times, [series("All", "invocations", "info"), series("Errors", "errors", "bad")], {
      bars: true,
    }),
    chart("Duration", times, durations, { unit: format.duration }),
  ];
  return [silentNodes(silent), h("div.columns", charts)];
}
