// Workflows: the runs of all functions, newest first.
import { ago, code, empty, filters, h, header, input, link, select, table, text } from "../../ui.js";
import { runPage, statusBadge } from "./run.js";

const STATUSES = {
  "": "Any status",
  running: "Running",
  sleeping: "Sleeping",
  completed: "Completed",
  failed: "Failed",
  cancelled: "Cancelled",
};

/** @param {View} view */
export default function workflows(view) {
  const id = view.query.get("run");
  if (id) return runPage(view, id);
  const filter = () => ({ function: view.query.get("function")?.trim(), status: view.query.get("status") });
  const list = table(view, {
    label: "Runs",
    async load(after) {
      const { runs, next } = await view.api.get("/v1/runs", { ...filter(), after, limit: 50 });
      return { rows: runs, next };
    },
    refreshMillis: 5000,
    empty: () =>
      Object.values(filter()).some(Boolean)
        ? empty("No runs match", "A function's name must be complete.")
        : empty("No runs yet", "Deploy a function with a workflow, and start it:", code("orama workflow start NAME")),
    columns: [
      { title: "Run", cell: ({ id }) => h("a.mono", { href: link("workflows", { run: id }) }, id) },
      { title: "Status", cell: ({ status }) => statusBadge(status) },
      { title: "Function", cell: (run) => `${run.function} v${run.version}` },
      { title: "Error", class: "wide optional", cell: ({ error }) => error && text(error.split("\n")[0], 100) },
      { title: "Started", class: "number optional", cell: ({ created_at }) => ago(created_at) },
      { title: "Wakes or ended", class: "number optional", cell: (run) => ago(run.ended_at ?? run.wakes_at, "–") },
    ],
  });
  const controls = [
    input("function", { placeholder: "Function", "aria-label": "Function" }),
    select("status", STATUSES, "", { "aria-label": "Status" }),
  ];
  list.prepend(filters(view, controls, list.restart));
  return [header("Workflows", { about: "Open a run to see its steps." }), list];
}
