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
  notice,
  silentNodes,
  text,
  toast,
} from "../../ui.js";
import { existingVersions, rollBack } from "../functions/versions.js";
import { logLine, statusBadge } from "./lines.js";
import { millis, waterfall } from "./waterfall.js";

/** @typedef {import("./lines.js").Invocation} Invocation */

const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/;

/** The event's dead letter, if it has one. @param {View} view @param {Invocation} last its last attempt */
async function deadLetterOf(view, last) {
  if (last.status === "success") return;
  const around = (/** @type {number} */ offset) => new Date(Date.parse(last.completed_at) + offset).toJSON();
  const query = { function: last.function, since: around(-5000), until: around(30_000), limit: 1000 };
  const { dead_letters } = await view.api.get("/v1/functions/{function}/dead-letters", query);
  return dead_letters.find((letter) => letter.event_id === last.request_id);
}

/**
 * The actions that may fix a failure, and advice.
 * @param {View} view @param {Invocation} one @param {Invocation} last
 */
async function remedies(view, one, last) {
  // Errors are ignored, so that the logs of a deleted function can still be shown.
  const [[current, previous], letter] = await Promise.all([
    existingVersions(view, one.function).catch(() => []),
    deadLetterOf(view, last).catch(() => undefined),
  ]);
  async function retry() {
    const action = () =>
      view.api.post("/v1/functions/{function}/dead-letters/{event}/retry", {
        function: one.function,
        event: one.request_id,
      });
    const consequence = `Version ${current?.version} of ${one.function} receives the event again.`;
    if (!(await confirm("Retry event", one.request_id, consequence, action, { danger: false }))) return;
    toast("The event is queued again");
    view.go(link("function", { name: one.function }));
  }
  const isCurrent = current?.version === one.version;
  const actions = [
    isCurrent &&
      previous &&
      can("deploy") &&
      button(`Roll back to v${previous.version}`, () => rollBack(view, current, previous), { icon: "undo" }),
    letter && can("admin") && button("Retry event", retry, { icon: "retry", kind: "primary" }),
    one.trigger_type === "workflow" &&
      h("a.button", { href: link("workflows", { function: one.function }) }, "Open the runs"),
    current &&
      one.trigger_type === "http" &&
      can("invoke") &&
      h("a.button", { href: link("function", { name: one.function, tab: "invoke" }) }, "Invoke again"),
  ];
  const letters = h("a", { href: link("queues", { function: one.function, event: one.request_id }) }, "See its input");
  const advice = [
    last.status === "success" && "A later attempt succeeded. ",
    current && !isCurrent && `Version ${one.version} has been replaced by version ${current.version}. `,
    letter && [`After ${format.plural(letter.attempts, "attempt")}, the event is kept as a dead letter. `, letters],
  ];
  return { actions, advice: advice.some(Boolean) && notice("info", advice) };
}

/** @param {View} view */
export default async function invocation(view) {
  const [request, id] = [view.query.get("request") ?? "", view.query.get("id")];
  const parent = /** @type {[string, string]} */ (["Logs", link("logs")]);
  const [own, trace] = await Promise.all([
    request ? view.api.get("/v1/logs", { request_id: request, limit: 500 }) : undefined,
    UUID.test(request) ? view.api.get("/v1/logs", { trace: request, limit: 500 }) : undefined,
  ]);
  const attempts = own?.invocations ?? [];
  const one = id ? attempts.find((attempt) => attempt.id === id) : attempts[0];
  if (!one) {
    const advice = "It may still be queued or running, or its record has expired.";
    return [
      header("Invocation", { parent }),
      silentNodes(own?.silent),
      h("div.card", empty("No such invocation", advice, button("Look again", view.reload))),
    ];
  }
  const last = attempts.find((attempt) => attempt.function === one.function) ?? one;
  const remedy = one.status === "success" ? undefined : await remedies(view, one, last);
  const spans = trace?.count ? trace.invocations : attempts;
  const drawn = waterfall(spans, one);
  const details = facts({
    Function: h("a", { href: link("function", { name: one.function }) }, `${one.function} v${one.version}`),
    Trigger: `${one.trigger_type}, attempt ${one.attempt}`,
    Duration: format.duration(millis(one.completed_at) - millis(one.started_at)),
    Memory: `${one.memory_used_mb} MiB`,
    "Input and output": `${format.bytes(one.input_size)}, ${format.bytes(one.output_size)}`,
    Caller: one.caller_wallet,
  });
  const log = [
    one.wasm_logs.length
      ? h(
          "div.lines.mono",
          one.wasm_logs.map((entry) => logLine(entry, 1000)),
        )
      : h("p.muted", "The function logged nothing."),
    one.dropped_log_lines > 0 &&
      notice("warn", `The log exceeded its limit, and lost ${format.plural(one.dropped_log_lines, "line")}.`),
  ];
  const about = [
    format.dateTime(one.started_at),
    " · ",
    h("span.mono", text(request)),
    " ",
    copyButton(request, "Copy the request ID"),
  ];
  const count = format.plural(spans.length, "invocation");
  const extent = [!!trace?.next && "Incomplete: ", count, " in ", format.duration(drawn.millis)];
  return [
    header(one.function, { parent, about, badges: statusBadge(one), actions: remedy?.actions }),
    silentNodes(trace?.silent),
    one.error_message !== "" && notice("bad", h("span.mono", text(one.error_message, 1000))),
    remedy?.advice,
    h("div.card.padded", details),
    card("Trace", drawn.element, h("small.muted", extent)),
    card("Log", log),
  ];
}
