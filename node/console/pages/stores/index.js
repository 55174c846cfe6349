// KV and R2: the stores of a namespace, and the keys of one store.
import { ago, button, code, empty, filters, format, h, header, input, link, table } from "../../ui.js";
import { exact, parseStore } from "./names.js";
import { download, valuePage } from "./value.js";

/** @typedef {Schemas["StoreUsage"]} StoreRow */

/** @param {View} view */
export default function page(view) {
  const store = view.query.get("store");
  const key = view.query.get("key");
  if (!store) return stores(view);
  return key === null ? keys(view, store) : valuePage(view, store, key);
}

/** @param {StoreRow} row @param {number} amount @param {(amount: number) => string} show */
const total = (row, amount, show) => `${row.partial ? "at least " : ""}${show(amount)}`;

/** @param {View} view */
function stores(view) {
  const list = table(view, {
    label: "Stores",
    /** @returns {Promise<StoreRow[]>} */
    async load() {
      const { usage } = await view.api.get("/v1/objects/stores", { usage: 1 });
      return usage ?? [];
    },
    search: (row) => row.store,
    empty: empty(
      "No KV namespace or R2 bucket has keys yet",
      "Write one through a Worker's binding, or with the CLI:",
      code("orama kv put settings greeting hello"),
    ),
    columns: [
      {
        title: "Name",
        class: "wide",
        cell: ({ store }) => h("a", { href: link("stores", { store }) }, exact(parseStore(store).name)),
        sort: (row) => parseStore(row.store).name,
      },
      { title: "Type", cell: (row) => parseStore(row.store).kind, sort: (row) => row.store },
      {
        title: "First key",
        class: "wide optional",
        cell: ({ first_key }) => first_key != null && exact(first_key, 60),
      },
      {
        title: "Keys",
        class: "number",
        cell: (row) => total(row, row.keys, format.number),
        sort: (row) => row.keys,
      },
      {
        title: "Size",
        class: "number",
        cell: (row) => total(row, row.bytes, format.bytes),
        sort: (row) => row.bytes,
      },
    ],
  });
  const about = [
    "A store is named by its ",
    h("code", "id"),
    " or ",
    h("code", "bucket_name"),
    " in Wrangler's configuration, or else after its Worker and binding.",
  ];
  return [header("KV and R2", { about }), list];
}

/** @param {View} view @param {string} store */
function keys(view, store) {
  const prefix = () => view.query.get("prefix") ?? "";
  const list = table(view, {
    label: "Keys",
    async load(cursor) {
      const page = await view.api.get("/v1/objects/keys", { store, prefix: prefix(), cursor, limit: 50 });
      return { rows: page.objects, next: page.cursor };
    },
    empty: () =>
      prefix()
        ? empty("No key starts with this prefix", "Change or clear the prefix. It is case-sensitive.")
        : empty("No keys", "This store is empty, or its keys have expired."),
    columns: [
      // `Object()` keeps an empty key in the URL.
      { title: "Key", class: "wide", cell: ({ key }) => h("a", { href: view.href({ key: Object(key) }) }, exact(key)) },
      { title: "Size", class: "number", cell: ({ size }) => format.bytes(size) },
      { title: "Stored", class: "optional", cell: ({ uploaded }) => ago(uploaded) },
      { title: "Expires", class: "optional", cell: ({ expires }) => ago(expires) },
      {
        title: "Actions",
        class: "actions optional",
        cell: ({ key }) =>
          button(`Download ${exact(key).textContent}`, () => download(view, store, key), {
            icon: "download",
            kind: "icon small",
          }),
      },
    ],
  });
  const search = input("prefix", {
    class: "exact",
    type: "search",
    placeholder: "Key starts with",
    "aria-label": "Key starts with",
  });
  list.prepend(filters(view, search, list.restart));
  const { kind, name } = parseStore(store);
  return [header(exact(name), { about: kind, parent: ["KV and R2", link("stores")] }), list];
}
