// A function's cron schedules and topic triggers.
import {
  ago,
  badge,
  button,
  can,
  card,
  confirm,
  dialog,
  empty,
  field,
  format,
  formDialog,
  h,
  input,
  link,
  notice,
  select,
  table,
  text,
} from "../../ui.js";
import { logLine } from "../logs/lines.js";

/** @param {Schemas["TriggerRun"]} run */
function outcome({ status, error, invocation, request_id }) {
  const took = invocation ? ` in ${format.duration(invocation.duration_ms)}` : "";
  const lines = invocation?.wasm_logs.map((entry) => logLine(entry, 1000));
  const noLines = lines ? "The function logged nothing." : "The log is not available. It needs the scope read.";
  return [
    status === "success"
      ? notice("good", `The run succeeded${took}.`)
      : notice("bad", "The run failed: ", h("span.mono", text(error ?? status, 1000))),
    lines?.length ? h("div.lines.mono", lines) : h("p.muted", noLines),
    can("read") && h("a", { href: link("invocation", { request: request_id }) }, "Log and trace"),
  ];
}

/** @param {View} view @param {string} name */
export function triggersTab(view, name) {
  const sourceOf = (/** @type {Schemas["TriggerInfo"]} */ trigger) => trigger.topic ?? trigger.cron_expression ?? "";

  async function add() {
    const hint = "A schedule in UTC such as 0 3 * * *, or a topic such as orders:*";
    const fields = [
      field("Kind", select("kind", { cron_expression: "Cron schedule", topic: "Topic" })),
      field("Schedule or topic", input("source", { required: true }), hint),
    ];
    const action = (/** @type {Record<string, string>} */ { kind, source }) =>
      view.api.post("/v1/functions/{function}/triggers", { function: name }, { [kind]: source });
    if (await formDialog(`Add a trigger to ${name}`, fields, "Add trigger", action)) await list.reload();
  }

  /** @param {Schemas["TriggerInfo"]} trigger */
  async function remove(trigger) {
    const action = () =>
      view.api.delete("/v1/functions/{function}/triggers/{trigger}", { function: name, trigger: trigger.id });
    if (await confirm("Remove trigger", sourceOf(trigger), `It will no longer invoke ${name}.`, action))
      await list.reload();
  }

  /** @param {Schemas["TriggerInfo"]} trigger */
  async function run(trigger) {
    const params = { function: name, trigger: trigger.id };
    const action = async () => {
      const result = await view.api.post("/v1/functions/{function}/triggers/{trigger}/run", params);
      dialog(["Run of ", h("code", text(sourceOf(trigger), 120))], outcome(result), { wide: true });
    };
    const consequence = `${name} runs once, with its real data. The next tick is not affected.`;
    await confirm("Run schedule", sourceOf(trigger), consequence, action, { danger: false });
  }

  const list = table(view, {
    label: "Triggers",
    load: async () => (await view.api.get("/v1/functions/{function}/triggers", { function: name })).triggers,
    refreshMillis: 5000,
    empty: empty("No triggers", "A trigger invokes the function on a cron schedule, or for each message on a topic."),
    columns: [
      { title: "Trigger", cell: (row) => [badge(row.kind), " ", h("span.mono", text(sourceOf(row), 60))] },
      { title: "Next run", cell: (row) => ago(row.next_run_at, "–") },
      { title: "Last run", cell: (row) => [ago(row.last_run_at), !!row.missed && ` (${row.missed} skipped)`] },
      {
        title: "Last result",
        class: "wide",
        cell: (row) => [
          row.last_status && badge(row.last_status, row.last_status === "success" ? "good" : "bad"),
          " ",
          text(row.last_error ?? "", 120),
        ],
      },
      can("deploy") && {
        title: "Actions",
        class: "actions",
        cell: (row) => [
          row.kind === "cron" &&
            button("Run now", () => run(row), {
              kind: "small",
              disabled: !row.enabled,
              label: `Run now: ${sourceOf(row)}`,
            }),
          " ",
          button("Remove", () => remove(row), { kind: "small danger", label: `Remove ${sourceOf(row)}` }),
        ],
      },
    ],
  });
  return card("Triggers", list, can("deploy") && button("Add trigger", add, { icon: "plus", kind: "small" }));
}
