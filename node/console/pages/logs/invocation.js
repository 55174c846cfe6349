// One invocation: its error, trace and log, and the ways to recover.
import {
  button,
  can,
  card,
  confirm,
  copyButton,
  empty,
  facts,
  format,
  h,
  header,
  link,
  messageOf,
  notice,
  silentNodes,
  text,
  toast,
} from "../../ui.js";
import { findObject } from "../durable-objects/find.js";
import { allVersions, canaryOf, currentOf, previousOf, rollBack } from "../functions/versions.js";
import { failedBatch } from "../queues/batch.js";
import { logLine, requestLine, returned5xx, statusBadge } from "./lines.js";
import { timeSplit } from "./timing.js";
import { millis, waterfall } from "./waterfall.js";

/** @typedef {import("./lines.js").Invocation} Invocation */

const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/;

/** The event's dead letter, if it has one. @param {View} view @param {Invocation} last its last attempt */
async function deadLetterOf(view, last) {
  if (last.status === "success") return;
  const around = (/** @type {number} */ offset) => new Date(Date.parse(last.completed_at) + offset).toJSON();
  const query = { function: last.function, since: around(-5000), until: around(30_000), limit: 1000 };
  const { dead_letters } = await view.api.get("/v1/functions/{function}/dead-letters", query);
  return dead_letters.find((deadLetter) => deadLetter.event_id === last.request_id);
}

/**
 * The actions that may fix a failure, and advice.
 * @param {View} view @param {Invocation} record @param {Invocation} last
 */
async function remedies(view, record, last) {
  /** @type {Child[]} */
  const problems = [];
  /** The log is shown even without these details. A deleted function has no versions. @param {{ status?: number }} error */
  const without = (error) =>
    void (error.status === 404 || problems.push(notice("warn", `Some details are missing: ${messageOf(error)}`)));
  const [versions = [], found] = await Promise.all([
    allVersions(view, record.function).catch(without),
    deadLetterOf(view, last).catch(without),
  ]);
  const isBatch = record.trigger_type === "queue";
  const deadLetter = isBatch ? undefined : found;
  const current = currentOf(versions);
  const previous = previousOf(versions);
  const canary = canaryOf(versions);
  const own = versions.find(({ version }) => version === record.version);
  const event = { function: record.function, event: record.request_id };
  async function retry() {
    const action = () => view.api.post("/v1/functions/{function}/dead-letters/{event}/retry", event);
    const consequence = `Version ${current?.version} of ${record.function} receives the event again.`;
    if (!(await confirm("Retry event", record.request_id, consequence, action, { danger: false }))) return;
    toast("The event is queued again");
    view.go(link("function", { name: record.function }));
  }
  const isCurrent = current?.version === record.version;
  const actions = [
    isCurrent &&
      previous &&
      !canary &&
      can("deploy") &&
      button(`Roll back to v${previous.version}`, () => rollBack(view, current, previous), { icon: "undo" }),
    deadLetter && current && can("admin") && button("Retry event", retry, { icon: "retry", kind: "primary" }),
    record.trigger_type === "workflow" &&
      h("a.button", { href: link("workflows", { function: record.function }) }, "Open the runs"),
    current &&
      record.trigger_type === "http" &&
      can("invoke") &&
      h("a.button", { href: link("function", { name: record.function, tab: "invoke" }) }, "Invoke again"),
  ];
  const inputLink = h("a", { href: link("queues", event) }, "See its input");
  const advice = [
    last.status === "success" && !returned5xx(last) && "A later attempt succeeded. ",
    own === canary && canary && `Version ${record.version} is a running canary. The function's page can abort it. `,
    own?.canary?.state === "aborted" && `Version ${record.version} was a canary, which has been aborted. `,
    isCurrent && canary && `To roll back, first abort the canary, version ${canary.version}. `,
    current &&
      current.version > record.version &&
      own?.canary?.state !== "aborted" &&
      `Version ${record.version} has been replaced by version ${current.version}. `,
    deadLetter && [
      `After ${format.plural(deadLetter.attempts, "attempt")}, the event is kept as a dead letter. `,
      inputLink,
    ],
  ];
  return {
    actions,
    advice: [
      problems,
      advice.some(Boolean) && notice("info", advice),
      isBatch && failedBatch(view, record.function, found),
    ],
  };
}

/** A link to the Durable Object that ran the invocation, if one did. @param {View} view @param {Invocation} record */
async function objectLink(view, record) {
  const [className, id] = record.http?.path?.split("/") ?? [];
  if (record.trigger_type !== "object" || !className || !id) return;
  const object = { function: record.function, class: className, id };
  // The class may be gone.
  const found = await findObject(view, object).catch(() => undefined);
  return h("a", { href: link("durable-objects", object) }, text(`${className} ${found?.name ?? id}`, 300));
}

/** @param {View} view */
export default async function invocation(view) {
  const [request, id] = [view.query.get("request")?.trim() ?? "", view.query.get("id")];
  const parent = /** @type {[string, string]} */ (["Logs", link("logs")]);
  const [byRequest, trace] = await Promise.all([
    request ? view.api.get("/v1/logs", { request_id: request, limit: 500 }) : undefined,
    UUID.test(request) ? view.api.get("/v1/logs", { trace: request, limit: 500 }) : undefined,
  ]);
  const attempts = byRequest?.invocations ?? [];
  const record = id ? attempts.find((attempt) => attempt.id === id) : attempts[0];
  if (!record) {
    const advice = "It may still be queued or running, or its record has expired.";
    return [
      header("Invocation", { parent }),
      silentNodes(byRequest?.silent),
      h("div.card", empty("No such invocation", advice, button("Look again", view.reload))),
    ];
  }
  const last = attempts.find((attempt) => attempt.function === record.function) ?? record;
  const remedy = record.status === "success" && !returned5xx(record) ? undefined : await remedies(view, record, last);
  const spans = trace?.count ? trace.invocations : attempts;
  const chart = waterfall(spans, record);
  const details = facts({
    Function: h("a", { href: link("function", { name: record.function }) }, `${record.function} v${record.version}`),
    Object: await objectLink(view, record),
    Request: requestLine(record),
    Trigger: `${record.trigger_type}, attempt ${record.attempt}`,
    "Socket event": record.socket_event,
    Node: record.node,
    Duration: format.duration(millis(record.completed_at) - millis(record.started_at)),
    Memory: `${record.memory_used_mb} MiB`,
    "Input and output": `${format.bytes(record.input_size)}, ${format.bytes(record.output_size)}`,
    Caller: record.caller_wallet,
    "API key": record.key_id,
  });
  const lines = record.wasm_logs.map((entry) => logLine(entry, 1000));
  const log = [
    lines.length ? h("div.lines.mono", lines) : h("p.muted", "The function logged nothing."),
    record.dropped_log_lines > 0 &&
      notice("warn", `The log exceeded its limit, and lost ${format.plural(record.dropped_log_lines, "line")}.`),
  ];
  const about = [
    format.dateTime(record.started_at),
    " · ",
    h("span.mono", text(request)),
    " ",
    copyButton(request, "Copy the request ID"),
  ];
  const count = format.plural(spans.length, "invocation");
  const extent = [!!trace?.next && "Incomplete: ", count, " in ", format.duration(chart.millis)];
  return [
    header(record.function, { parent, about, badges: statusBadge(record), actions: remedy?.actions }),
    silentNodes(trace?.silent),
    record.error_message !== "" && notice("bad", h("span.mono", text(record.error_message, 1000))),
    remedy?.advice,
    h("div.card.padded", details),
    record.timing && timeSplit(record.timing),
    card("Trace", chart.element, h("small.muted", extent)),
    card("Log", log),
  ];
}
