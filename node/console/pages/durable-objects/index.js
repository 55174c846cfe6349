// Durable Objects: the classes of a namespace, and the objects of one class.
import { ago, badge, empty, fill, format, h, header, link, table, text } from "../../ui.js";
import { findObject } from "./find.js";

/** @param {View} view */
export default function durableObjects(view) {
  const functionName = view.query.get("function");
  const className = view.query.get("class");
  return functionName && className ? objects(view, functionName, className) : classes(view);
}

/** @param {View} view */
function classes(view) {
  const used = h("span", "Open a class to see its objects.");
  const list = table(view, {
    label: "Classes",
    async load() {
      const { classes, bytes, limit_bytes } = await view.api.get("/v1/durable-objects/classes");
      const share = format.percent(bytes / Math.max(limit_bytes, 1));
      fill(used, `Objects use ${format.bytes(bytes)} of ${format.bytes(limit_bytes)} (${share}).`);
      return classes;
    },
    search: (row) => `${row.class} ${row.function} ${row.former_names.join(" ")}`,
    empty: empty("No classes yet", "Deploy a function that has durable_objects."),
    columns: [
      {
        title: "Class",
        cell: (row) => [
          h("a", { href: link("durable-objects", { function: row.function, class: row.class }) }, text(row.class, 256)),
          " ",
          !row.declared && badge("not declared", "warn"),
        ],
        sort: (row) => row.class,
      },
      { title: "Function", cell: (row) => row.function, sort: (row) => row.function },
      { title: "Former names", class: "wide optional", cell: (row) => row.former_names.join(", ") },
      { title: "Objects", class: "number", cell: (row) => format.number(row.objects), sort: (row) => row.objects },
      { title: "Size", class: "number", cell: (row) => format.bytes(row.bytes), sort: (row) => row.bytes },
    ],
  });
  return [header("Durable Objects", { about: used }), list];
}

/** @param {View} view @param {string} functionName @param {string} className */
function objects(view, functionName, className) {
  const owner = { function: functionName, class: className };
  const id = view.query.get("id");
  const list = table(view, {
    label: "Objects",
    async load(after) {
      if (id) {
        const object = await findObject(view, { ...owner, id });
        return { rows: object ? [object] : [] };
      }
      const params = { ...owner, after, limit: 50 };
      const { objects, next } = await view.api.get("/v1/durable-objects/classes/{function}/{class}/objects", params);
      return { rows: objects, next };
    },
    empty: empty(
      id ? "This object has no data" : "No objects yet",
      "An object is listed once it has stored data or set an alarm.",
    ),
    columns: [
      { title: "Name", class: "wide", cell: ({ name }) => name ?? h("span.muted", "No name") },
      {
        title: "Id",
        cell: ({ id }) =>
          h(
            "a.mono",
            { href: link("logs", { function: functionName, path: `${className}/${id}` }), title: "Its logs" },
            id,
          ),
      },
      { title: "Size", class: "number", cell: ({ bytes }) => format.bytes(bytes) },
      { title: "Alarm", class: "number optional", cell: ({ alarm }) => ago(alarm, "–") },
      {
        title: "Retry",
        class: "number optional",
        cell: ({ alarm_failures, alarm_retry, exhausted_alarm }) => [
          alarm_failures > 0 && badge(exhausted_alarm ? "exhausted" : `${alarm_failures} failed`, "warn"),
          " ",
          ago(alarm_retry, "–"),
        ],
      },
    ],
  });
  const about = ["To read, export or delete an object, use ", h("code", "orama durable-object"), "."];
  const actions = id && h("a.button", { href: link("durable-objects", owner) }, "All objects");
  return [header(className, { about, actions, parent: ["Durable Objects", link("durable-objects")] }), list];
}
