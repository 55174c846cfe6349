// The API keys of a namespace. An operator, or a key with the scope `keys`, creates and revokes them.
import {
  ago,
  badge,
  button,
  can,
  card,
  checkbox,
  code,
  confirm,
  dialog,
  empty,
  field,
  formDialog,
  h,
  input,
  namespace as ownNamespace,
  notice,
  select,
  table,
  text,
  toast,
} from "../../ui.js";

/** @type {Record<Schemas["Scope"], string>} */
const SCOPES = {
  read: "read functions, logs and data",
  invoke: "invoke functions",
  publish: "publish messages",
  deploy: "deploy and roll back code, and read and write the database with SQL",
  admin: "everything in the namespace, except API keys",
  keys: "create and revoke API keys",
};
const DAY_SECONDS = 86_400;
const EXPIRY_DAYS = { 1: "In 1 day", 30: "In 30 days", 90: "In 90 days", 365: "In 1 year" };

/** @param {string} key */
export function showNewKey(key, title = "New API key") {
  const element = dialog(title, [notice("warn", "Copy the API key now. It is not shown again."), code(key)], {
    wide: true,
  });
  // Moves the focus off Close, so that pressing Enter twice does not dismiss the key before it is copied.
  element.querySelector("pre")?.focus();
  return element;
}

/** @param {Schemas["KeyInfo"]} key */
const expiry = ({ expires_at }) =>
  expires_at && Date.parse(expires_at) < Date.now() ? badge("expired", "warn") : ago(expires_at);

/** @param {Schemas["KeyInfo"]} key */
const scopesOf = ({ scopes = [], manages_keys }) => (manages_keys ? [...scopes, "keys"] : scopes);

/** @param {Schemas["KeyInfo"]} key */
const creation = ({ created_at, created_by }) => [ago(created_at), created_by && h("div.muted", "by ", created_by)];

/** @param {View} view @param {string} namespace */
export function keysCard(view, namespace) {
  const isOperator = can("operator");
  const canManage = isOperator || (can("keys") && namespace === ownNamespace());
  const path = "/v1/admin/namespaces/{namespace}/keys";
  const fetchKeys = () => (can("observer") ? view.api.get(path, { namespace }) : view.api.get("/v1/auth/keys"));

  function create() {
    // A key gives another key no more than it has itself.
    const offered = /** @type {Schemas["Scope"][]} */ (Object.keys(SCOPES)).filter((scope) => isOperator || can(scope));
    const boxes = offered.map((scope) => checkbox(scope, [h("strong", scope), `: ${SCOPES[scope]}`], scope === "read"));
    const expiries = { ...EXPIRY_DAYS, "": isOperator ? "Never" : "With this tab's key, or never" };
    const fields = [
      field("Label", input("label", { placeholder: "CI" })),
      h("div.stack.tight", { role: "group", "aria-label": "Scopes" }, h("strong", "Scopes"), boxes),
      field("Expires", select("days", expiries, "90")),
    ];
    const title = `Create an API key for ${namespace}`;
    return formDialog(title, fields, "Create key", async ({ label, days, ...checked }) => {
      const scopes = /** @type {Schemas["Scope"][]} */ (Object.keys(checked));
      const key = { label, scopes, expires_in: days ? Number(days) * DAY_SECONDS : undefined };
      const created = isOperator ? view.api.post(path, { namespace }, key) : view.api.post("/v1/auth/keys", {}, key);
      showNewKey((await created).api_key);
      list.reload();
    });
  }

  /** @param {Schemas["KeyInfo"]} key */
  async function revoke({ id, label }) {
    async function action() {
      const { descendants } = await (isOperator
        ? view.api.delete(`${path}/{id}`, { namespace, id })
        : view.api.delete("/v1/auth/keys/{id}", { id }));
      toast(descendants.length ? `API key revoked, with ${descendants.join(", ")}` : "API key revoked");
    }
    const consequence = [
      "Requests to ",
      h("strong", namespace),
      ` with the key ${id}, its tokens or the keys that it created will get 401.`,
    ];
    if (await confirm("Revoke key", label || id, consequence, action)) await list.reload();
  }

  const list = table(view, {
    label: "API keys",
    load: async () => (await fetchKeys()).keys,
    empty: empty("No API keys", "Choose Create key to give someone access to this namespace."),
    columns: [
      { title: "Label", cell: ({ label }) => h("strong", text(label || "–", 40)), sort: ({ label }) => label },
      { title: "ID", class: "optional", cell: ({ id }) => h("span.mono", id) },
      { title: "Ends in", class: "optional", cell: ({ last_chars }) => h("span.mono", last_chars ?? "–") },
      { title: "Scopes", cell: (key) => scopesOf(key).map((scope) => [badge(scope), " "]) },
      { title: "Created", class: "optional", cell: creation, sort: ({ created_at }) => created_at },
      { title: "Last used", cell: ({ last_used }) => ago(last_used, "–"), sort: ({ last_used }) => last_used ?? "" },
      { title: "Expires", cell: expiry },
      canManage && {
        title: "Actions",
        class: "actions",
        cell: (key) =>
          (isOperator || scopesOf(key).every((scope) => can(/** @type {Permission} */ (scope)))) &&
          button("Revoke", () => revoke(key), { kind: "small danger", label: `Revoke ${key.label || key.id}` }),
      },
    ],
  });
  if (canManage) return card("API keys", list, button("Create key", create, { icon: "plus", kind: "small" }));
  return [card("API keys", list), keyCommands(namespace)];
}

/** @param {string} namespace */
export const keyCommands = (namespace) =>
  card("Create or revoke an API key", [
    h("p.muted", "This needs the admin token, or a key with the scope keys. With either, you can also run:"),
    code(`orama key create --namespace ${namespace} --label LABEL --scope read,invoke --expires-in 90d`),
    code(`orama key revoke --namespace ${namespace} ID`),
  ]);
