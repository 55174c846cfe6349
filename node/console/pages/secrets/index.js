// Secrets: their names and last use. The API never returns a value.
import {
  ago,
  button,
  checkbox,
  code,
  confirm,
  empty,
  field,
  fill,
  formDialog,
  h,
  header,
  input,
  silentNodes,
  table,
  text,
  textarea,
  toast,
} from "../../ui.js";

/** @param {View} view */
export default function secrets(view) {
  /** @param {string} [existing] the secret to replace */
  async function set(existing) {
    const hint = existing ? "The current value cannot be recovered." : "It is stored encrypted, and never shown again.";
    const value = textarea("value", "", { class: "masked", required: true, rows: 3, autocomplete: "off" });
    const reveal = checkbox("reveal", "Show the value");
    reveal.addEventListener("change", () => value.classList.toggle("masked"));
    const fields = [
      !existing && field("Name", input("name", { required: true, placeholder: "PAYMENT_KEY" })),
      field("Value", value, hint),
      reveal,
    ];
    /** @param {Record<string, string>} values */
    async function save(values) {
      const name = existing ?? values.name;
      if (!existing && (await view.api.get("/v1/functions/secrets")).secrets.includes(name))
        throw new Error(`${name} already exists. To change its value, choose Replace in the list.`);
      await view.api.put("/v1/functions/secrets", {}, { name, value: values.value });
    }
    const title = existing ? `Replace the value of ${existing}` : "Add a secret";
    if (!(await formDialog(title, fields, "Save secret", save))) return;
    toast("Secret saved");
    await list.reload();
  }

  /** @param {string} secret */
  async function remove(secret) {
    const action = () => view.api.delete("/v1/functions/secrets/{secret}", { secret });
    const consequence = "Functions can no longer read it, and its value cannot be recovered.";
    if (!(await confirm("Delete secret", secret, consequence, action))) return;
    toast("Secret deleted");
    await list.reload();
  }

  const incomplete = h("div");
  const list = table(view, {
    label: "Secrets",
    async load() {
      const { secrets, last_used = {}, silent } = await view.api.get("/v1/functions/secrets", { used: 1 });
      fill(incomplete, silentNodes(silent));
      // Uses a Map, because a secret's name may be an inherited object property, such as `constructor`.
      const reads = new Map(Object.entries(last_used));
      return secrets.map((name) => ({ name, read: reads.get(name) }));
    },
    search: ({ name }) => name,
    empty: empty("No secrets yet", "Choose Add secret, or use the CLI:", code("orama secrets set NAME -")),
    columns: [
      { title: "Name", cell: ({ name }) => h("span.mono", text(name, 60)), sort: ({ name }) => name },
      {
        title: "Last read by a function",
        class: "optional",
        cell: ({ read }) => ago(read),
        sort: ({ read }) => read ?? "",
      },
      {
        title: "Actions",
        class: "actions",
        cell: ({ name }) => [
          button("Replace", () => set(name), { kind: "small", label: `Replace ${name}` }),
          button("Delete", () => remove(name), { kind: "small danger", label: `Delete ${name}` }),
        ],
      },
    ],
  });
  const actions = button("Add secret", () => set(), { icon: "plus", kind: "primary" });
  return [header("Secrets", { about: "Only functions can read the values.", actions }), incomplete, list];
}
