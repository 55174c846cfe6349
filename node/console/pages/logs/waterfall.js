// A trace as a waterfall. It builds the same tree as `orama trace`.
import { format, h, link } from "../../ui.js";
import { returned5xx, TONES } from "./lines.js";

/** @typedef {import("./lines.js").Invocation} Invocation */

const CAUSE_MASK = 2 ** 22 - 1;

/** Milliseconds with their fraction, which `Date` drops. @param {string} time */
export const millis = (time) => Date.parse(time.replace(/\.\d+/, "")) + Number(time.match(/\.\d+/) ?? 0) * 1000;

/**
 * Mirrors `RequestId::mark` in proto/src/id.rs: the hash by which derived request ids refer to this invocation.
 * @param {Invocation} record
 */
function mark(record) {
  const bytes = new TextEncoder().encode(`${record.request_id}\0${record.function}`);
  const hash = bytes.reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193), 0x811c9dc5);
  return ((hash >>> 22) ^ hash) & CAUSE_MASK;
}

/** `RequestId::cause_fingerprint`. @param {string} id */
const causeMark = (id) => (id[14] === "8" ? Number.parseInt(id.slice(19, 23) + id.slice(24, 26), 16) & CAUSE_MASK : -1);

/** @param {Invocation[]} invocations of one trace @param {Invocation} current */
export function waterfall(invocations, current) {
  const spans = invocations.map((record) => ({
    record,
    mark: mark(record),
    start: millis(record.started_at),
    end: millis(record.completed_at),
  }));
  spans.sort((a, b) => a.start - b.start || b.end - a.end);
  // Parents are looked for among earlier spans only, so that there is no cycle.
  const children = Map.groupBy(spans, ({ record, end }, at) => {
    const earlier = spans.slice(0, at);
    const caller = earlier.findLast(
      (other) =>
        record.trigger_type === "function" && other.record.request_id === record.request_id && other.end >= end,
    );
    return caller ?? earlier.findLast((other) => other.mark === causeMark(record.request_id));
  });
  const [first, last] = [spans[0].start, Math.max(...spans.map(({ end }) => end))];
  const share = (/** @type {number} */ time) => `${(time / (last - first || 1)) * 99}%`;

  /** @param {(typeof spans)[number]} span @param {number} depth @returns {Child} */
  function draw(span, depth) {
    const { record, start, end } = span;
    const style = { "--depth": Math.min(depth, 8), "--start": share(start - first), "--length": share(end - start) };
    const href = link("invocation", { request: record.request_id, id: record.id });
    const method = record.http && record.trigger_type !== "http" ? ` ${record.http.method}` : "";
    const attempt = record.attempt > 1 && `, attempt ${record.attempt}`;
    const about = h("small.muted", ` ${record.trigger_type}${method}`, attempt);
    const row = h(
      "a.span",
      {
        href,
        style,
        class: returned5xx(record) ? "bad" : TONES[record.status],
        "aria-current": record.id === current.id && "true",
        title: `Started after ${format.duration(start - first)}`,
      },
      h("span", h("strong", record.function), about),
      h("span.track", h("i")),
      h("small", record.status !== "success" && h("span.toned", `${record.status} `), format.duration(end - start)),
    );
    return [row, children.get(span)?.map((child) => draw(child, depth + 1))];
  }
  const rows = children.get(undefined)?.map((root) => draw(root, 0));
  return { element: h("div.flush", rows), millis: last - first };
}
