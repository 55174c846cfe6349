// How end users sign in: with the tokens of OIDC providers, or with wallets.
import {
  badge,
  button,
  can,
  card,
  checkbox,
  confirm,
  empty,
  facts,
  field,
  formDialog,
  h,
  input,
  namespace,
  region,
  table,
  text,
} from "../../ui.js";

/** @param {View} view */
export function providersCard(view) {
  const load = async () => (await view.api.get("/v1/auth/issuers")).issuers;

  async function add() {
    const fields = [
      field("Name", input("name", { required: true, placeholder: "google" }), "Functions see its user 7 as NAME|7."),
      field("Issuer", input("issuer", { required: true, type: "url" }), "The iss claim of its tokens."),
      field("Audience", input("audience", { required: true }), "Usually your app's client ID."),
      field("Audience claim (optional)", input("audience_claim", { placeholder: "aud" })),
      field("JWKS URL (optional)", input("jwks_uri", { type: "url" }), "By default it is discovered from the issuer."),
    ];
    /** @param {Record<string, string>} values */
    async function save(values) {
      if ((await load()).some(({ name }) => name === values.name))
        throw new Error(`The provider ${values.name} already exists.`);
      const provider = Object.fromEntries(Object.entries(values).filter(([, value]) => value));
      await view.api.put("/v1/auth/issuers", {}, provider);
    }
    if (await formDialog("Add an OIDC provider", fields, "Add provider", save)) await list.reload();
  }

  /** @param {string} issuer */
  async function remove(issuer) {
    const action = () => view.api.delete("/v1/auth/issuers/{issuer}", { issuer });
    if (await confirm("Remove provider", issuer, "The tokens of its users will be rejected.", action))
      await list.reload();
  }

  const list = table(view, {
    label: "OIDC providers",
    load,
    empty: empty(
      "No OIDC providers",
      "With an admin key, add Auth0, Keycloak, Google or another provider to accept its tokens.",
    ),
    columns: [
      { title: "Name", cell: ({ name }) => h("strong", name) },
      { title: "Issuer", class: "wide", cell: ({ issuer }) => issuer },
      {
        title: "Audience",
        cell: (oidc) => [h("span.muted", text(oidc.audience_claim ?? "aud", 20), ": "), text(oidc.audience, 40)],
      },
      can("admin") && {
        title: "Actions",
        class: "actions",
        cell: ({ name }) => button("Remove", () => remove(name), { kind: "small danger", label: `Remove ${name}` }),
      },
    ],
  });
  return card("OIDC providers", list, can("admin") && button("Add provider", add, { icon: "plus", kind: "small" }));
}

/** @param {View} view */
export function walletsCard(view) {
  async function edit() {
    const { enabled, domains = [] } = await view.api.get("/v1/auth/wallets");
    const fields = [
      checkbox("enabled", "Let anyone with a wallet sign in and invoke functions that are not internal", enabled),
      field(
        "Domains",
        input("domains", { value: domains.join(", "), placeholder: "shop.example" }),
        "The hosts of your web app, separated by commas.",
      ),
      checkbox("any_site", "Instead of domains, let any site ask for a sign-in", enabled && !domains.length),
    ];
    const save = (/** @type {Record<string, string>} */ { enabled, domains, any_site }) =>
      view.api.put(
        "/v1/auth/wallets",
        {},
        { enabled: !!enabled, domains: domains.match(/[^\s,]+/g) ?? [], any_site: !!any_site },
      );
    if (await formDialog(`Wallet sign-in for ${namespace()}`, fields, "Save", save)) await settings.reload();
  }

  const settings = region(view, async () => {
    const { enabled, domains } = await view.api.get("/v1/auth/wallets");
    return facts({
      "Ethereum and Solana": enabled ? badge("enabled", "good") : badge("disabled"),
      Domains: domains?.join(", ") || "Any",
    });
  });
  return card("Wallet sign-in", settings, can("admin") && button("Edit", edit, { icon: "edit", kind: "small" }));
}
