// One run: its steps on a timeline, with signal, cancel and retry.
import {
  badge,
  button,
  can,
  card,
  code,
  confirm,
  dialog,
  facts,
  field,
  format,
  formDialog,
  h,
  header,
  input,
  link,
  notice,
  region,
  text,
  textarea,
  toast,
  toJson,
} from "../../ui.js";
import { millis } from "../logs/waterfall.js";

/** The tone for each status of a run or step. @type {Record<string, Tone>} */
const TONES = { running: "info", sleeping: "warn", waiting: "warn", completed: "good", done: "good", failed: "bad" };

/** @param {string} status */
export const statusBadge = (status) => badge(status, TONES[status]);

/** @param {string | null | undefined} moment */
const time = (moment) => moment && format.dateTime(moment);

/** @param {Schemas["WorkflowStep"]} step */
function showStep({ name, kind, status, attempts, started_at, ended_at, due_at, output, error }) {
  const times = { Started: time(started_at), Ended: time(ended_at), Due: status === "waiting" && time(due_at) };
  const body = [
    facts({ Kind: kind, Status: statusBadge(status), Attempts: attempts, ...times }),
    error && h("div.stack.tight", h("h3", "Error"), code(error)),
    output !== undefined && h("div.stack.tight", h("h3", "Result"), code(toJson(output, 2))),
  ];
  dialog(text(name), body, { wide: true });
}

/** Uses the styles of a trace's waterfall. @param {Schemas["RunDetails"]} details */
function timeline({ run, steps }) {
  if (!steps.length) return h("p.muted", "No step has been recorded.");
  const first = millis(run.created_at);
  // Extends the timeline at least to the latest step, because the browser's clock may be behind the node's.
  const recorded = Math.max(...steps.map((step) => millis(step.ended_at ?? step.started_at)));
  const last = Math.max(recorded, run.ended_at ? millis(run.ended_at) : Date.now());
  const share = (/** @type {number} */ length) => `${(Math.max(length, 0) / (last - first || 1)) * 99}%`;
  const rows = steps.map((step) => {
    const [start, end] = [millis(step.started_at), step.ended_at ? millis(step.ended_at) : last];
    const style = { "--depth": 0, "--start": share(start - first), "--length": share(end - start) };
    const about = h("small.muted", ` ${step.kind}`, step.attempts > 1 && `, ${step.attempts} attempts`);
    return h(
      "button.span",
      { type: "button", style, class: TONES[step.status], onclick: () => showStep(step) },
      h("span", h("strong", text(step.name, Infinity)), about),
      h("span.track", h("i")),
      h("small", step.status !== "done" && h("span.toned", `${step.status} `), format.duration(end - start)),
    );
  });
  return h("div.flush", rows);
}

/** @param {View} view @param {Schemas["WorkflowRun"]} run @param {() => unknown} changed */
function actions(view, { id, function: name, status, version, ended_at }, changed) {
  /** @param {string} message @param {Promise<boolean>} confirmed */
  const report = async (message, confirmed) => (await confirmed) && (toast(message), changed());
  function signal() {
    const fields = [
      field("Name", input("name", { required: true }), "The signal is kept until a step waits for it."),
      field("Payload", textarea("payload"), "JSON, optional."),
    ];
    /** @param {Record<string, string>} values */
    const send = ({ name, payload }) =>
      view.api.send("POST", "/v1/runs/{run}/signals/{signal}", { params: { run: id, signal: name }, body: payload });
    return report("Signal sent", formDialog("Send a signal", fields, "Send signal", send));
  }
  function cancel() {
    const action = () => view.api.post("/v1/runs/{run}/cancel", { run: id });
    const consequence = "It takes no further steps and cannot be retried. Finished steps are not undone.";
    return report("Run cancelled", confirm("Cancel run", id, consequence, action));
  }
  async function retry() {
    const current = (await view.api.get("/v1/functions/{function}", { function: name })).version;
    const control = input("version", { type: "number", min: 1, required: true, value: current });
    const hint = `The run continues on this version, after its finished steps. It failed on ${version}, and ${current} is current.`;
    const fields = field("Version", control, hint);
    /** @param {Record<string, string>} values */
    const send = (values) => view.api.post("/v1/runs/{run}/retry", { run: id }, { version: Number(values.version) });
    return report("The run continues", formDialog("Retry the run", fields, "Retry run", send));
  }
  return [
    !ended_at && can("invoke") && button("Send signal", signal),
    !ended_at && can("admin") && button("Cancel run", cancel, { kind: "danger" }),
    status === "failed" && can("admin") && button("Retry run", retry, { icon: "retry", kind: "primary" }),
  ];
}

/** @param {View} view @param {string} id */
export function runPage(view, id) {
  /** @returns {Promise<Child>} */
  async function load() {
    const details = await view.api.get("/v1/runs/{run}", { run: id });
    const { run, signals } = details;
    const summary = facts({
      Status: statusBadge(run.status),
      Function: h("a", { href: link("function", { name: run.function }) }, `${run.function} v${run.version}`),
      Started: time(run.created_at),
      Wakes: time(run.wakes_at),
      Ended: time(run.ended_at),
      "Pending signals": signals.map(({ name }) => name).join(", "),
    });
    const trace = h("a.button.small", { href: link("invocation", { request: run.request_id }) }, "Logs and trace");
    const output = run.status === "completed" && card("Output", code(toJson(details.output ?? null, 2)));
    return [
      run.error && notice("bad", h("span.mono", text(run.error, 1000))),
      card("Run", summary, actions(view, run, content.reload)),
      card("Steps", timeline(details), trace),
      h("div.columns", card("Input", code(toJson(details.input, 2))), output),
    ];
  }
  const content = region(view, load, 3000);
  return [header(id, { parent: ["Workflows", link("workflows")] }), content];
}
