// The limits of a namespace, or the defaults, with their use and a form to change them.
import { button, can, card, checkbox, field, format, formDialog, h, input, meter, table, toast } from "../../ui.js";
import { REFRESH_MILLIS } from "./load.js";

/** @type {Record<string, [title: string, example: string]>} */
const LIMITS = {
  requests: ["Requests", "100/s"],
  messages: ["Messages", "1000/min"],
  cpu: ["CPU time", "500ms/s, which is half a core"],
  sql: ["SQL time", "200ms/s"],
  concurrency: ["Concurrency", "20"],
  database_bytes: ["Database size", "512MiB"],
  file_bytes: ["File storage", "2GiB"],
};
/** @type {Record<string, string>} */
const SOURCES = { override: "Operator, for this namespace", default: "Default", node: "Node setting" };

export const titleOf = (/** @type {string} */ name) => LIMITS[name]?.[0] ?? name;

/** Shows a size such as `1145KiB` as `1.12 MiB`, and other amounts as they are. @param {string} amount */
export const amountOf = (amount) =>
  amount.replace(/^(\d+)([KMGT]i)?B$/, (_, count, prefix = "") =>
    format.bytes(count * 1024 ** ["", "Ki", "Mi", "Gi", "Ti"].indexOf(prefix)),
  );

/** @param {View} view @param {string} [namespace] omitted for the defaults */
export function limitsCard(view, namespace) {
  const path = namespace ? "/v1/admin/namespaces/{namespace}/limits" : "/v1/admin/limits";
  const load = async () => (await view.api.get(path, { namespace })).limits;

  async function edit() {
    const controls = (await load()).map(({ name, value, source }) => {
      const isOwn = source === (namespace ? "override" : "default");
      return input(name, isOwn ? { value } : { placeholder: value });
    });
    const fields = [
      h(
        "p.muted",
        namespace
          ? "Leave a field empty to use the default, or enter “unlimited”."
          : "Leave a field empty for no limit.",
      ),
      h(
        "div.columns",
        controls.map((control) =>
          field(titleOf(control.name), control, control.name in LIMITS && `Such as ${LIMITS[control.name][1]}`),
        ),
      ),
      checkbox("force", "Allow a size limit below the current size. No data is deleted."),
    ];
    /** Sends only changed fields, to preserve another operator's edits. @param {Record<string, string>} values */
    function save({ force }) {
      const changed = controls.filter(({ value, defaultValue }) => value.trim() !== defaultValue);
      const limits = Object.fromEntries(changed.map(({ name, value }) => [name, value.trim() || "default"]));
      return changed.length && view.api.patch(path, { namespace }, { limits, force: !!force });
    }
    const title = namespace ? `Limits of ${namespace}` : "Default limits";
    if (!(await formDialog(title, fields, "Save limits", save, { wide: true }))) return;
    toast("Limits saved");
    await list.reload();
  }

  const list = table(view, {
    label: "Limits",
    load,
    refreshMillis: REFRESH_MILLIS,
    empty: "There are no limits.",
    columns: [
      { title: "Limit", cell: ({ name }) => titleOf(name) },
      { title: "Value", cell: ({ value }) => h("span", { class: value === "unlimited" && "muted" }, amountOf(value)) },
      !!namespace && { title: "In use", cell: ({ used }) => used && amountOf(used) },
      !!namespace && {
        title: "Utilization",
        class: "wide optional",
        cell: ({ name, utilization }) => utilization != null && meter(utilization, titleOf(name)),
      },
      { title: "Set by", class: "optional", cell: ({ source }) => source && SOURCES[source] },
    ],
  });
  const title = namespace ? "Limits" : "Limits of each namespace that has no value of its own";
  return card(title, list, can("operator") && button("Edit limits", edit, { icon: "edit", kind: "small" }));
}
