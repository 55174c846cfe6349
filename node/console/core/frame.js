// The layout around every page: the sidebar and the outage banner.
import { button } from "../ui/form.js";
import { icon } from "../ui/icons.js";
import { toast } from "../ui/page.js";
import { fill, h } from "./dom.js";
import { ROUTES, SECTIONS } from "./routes.js";
import { can, credential, events, namespace, operatorName, operatorScopes, scopes, signOut } from "./session.js";
import { link } from "./view.js";

const root = document.documentElement;
for (const name of ["theme", "sidebar"]) root.dataset[name] = localStorage.getItem(name) ?? "";

/** @param {string} name @param {string} value */
const prefer = (name, value) => localStorage.setItem(name, (root.dataset[name] = value));

function switchTheme() {
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  // Switching back to the system's theme clears the preference, so the console follows the system again.
  prefer("theme", (root.dataset.theme || system) !== system ? "" : system === "dark" ? "light" : "dark");
}

export const brand = () => h("div.brand", h("img", { src: "/console/icon.svg", alt: "" }), h("span", "Orama"));

export const main = h("main", { tabindex: -1 });
const banner = h("div.banner.warn", { role: "alert" });
const sidebar = h("nav.sidebar", { "aria-label": "Pages" });
const menu = button("Menu", () => openMenu(menu.ariaExpanded !== "true"), { icon: "menu", kind: "icon" });
const openMenu = (/** @type {boolean} */ open) => (menu.ariaExpanded = String(open));
const skip = button("Skip to content", () => main.focus(), { kind: "skip" });
export const frame = h("div.frame", h("header", skip, brand(), menu), sidebar, h("div.content", banner, main));

events.addEventListener("connection", (event) => {
  const isBack = /** @type {CustomEvent} */ (event).detail;
  const message = "The node is not responding, so this page is out of date. It will continue when the node is back.";
  fill(banner, !isBack && [icon("warning"), message]);
  main.classList.toggle("stale", !isBack);
});
events.addEventListener("warning", (event) => toast(/** @type {CustomEvent} */ (event).detail, "warn"));
events.addEventListener("session", () => document.getElementById("toasts")?.replaceChildren());

/** Also drops the URL's query, which may have the session's SQL or filters. */
function leave() {
  history.replaceState(null, "", link(""));
  signOut(["key", "admin"]);
}

/** @param {string} name @param {string} label @param {string[]} granted */
const identity = (name, label, granted) =>
  name && h("div.identity", h("strong", name), h("span", `${label}: ${granted.join(", ")}`));

/** @param {import("./routes.js").Route} [current] */
export function drawSidebar(current) {
  /** @param {string} path @param {string} title */
  const entry = (path, title) => {
    const isCurrent = path === current?.path || path === current?.parent;
    return h("a", { href: link(path), title, "aria-current": isCurrent && "page" }, icon(path), h("span", title));
  };
  const sections = SECTIONS.map((section) => {
    const routes = ROUTES.filter((route) => route.parent === section && can(...route.needs));
    const entries = routes.map((route) => entry(route.path, route.title));
    return routes.length > 0 && h("div", { role: "group", "aria-label": section }, h("small", section), entries);
  });
  const missing = !credential("key") ? "Add an API key" : !credential("admin") && "Add the admin token";
  const tools = h(
    "div.tools",
    button("Collapse or expand the sidebar", () => prefer("sidebar", root.dataset.sidebar ? "" : "narrow"), {
      icon: "sidebar",
      kind: "icon collapse",
    }),
    button("Switch between light and dark", switchTheme, { icon: "theme", kind: "icon" }),
    button("Sign out", leave, { icon: "sign-out", kind: "icon" }),
  );
  const identities = [
    identity(namespace(), "Scopes", scopes()),
    identity(operatorName(), "Operator", operatorScopes()),
  ];
  fill(sidebar, identities, sections, h("div.last", missing && entry("sign-in", missing), tools));
  openMenu(false);
}
