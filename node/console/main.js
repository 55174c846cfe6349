// The router: shows the page that the URL names, or the sign-in page.
import { heartbeat } from "./core/api.js";
import { fill, h } from "./core/dom.js";
import { drawSidebar, frame, main } from "./core/frame.js";
import { ROUTES } from "./core/routes.js";
import { can, credential, events, redeem } from "./core/session.js";
import { signInPage } from "./core/sign-in.js";
import { createView, link } from "./core/view.js";
import { empty, errorState, header } from "./ui/page.js";

const app = /** @type {HTMLElement} */ (document.getElementById("app"));
const HEARTBEAT_MILLIS = 10_000;
/** @type {Partial<Record<Permission, string>>} */
const TOKENS = { operator: "an operator's token with full access", observer: "an operator's token" };
const imported = new Set();
let visit = new AbortController();
let lastShown = "";

/** @param {string} href @param {boolean} [replace] */
function navigate(href, replace) {
  history[replace ? "replaceState" : "pushState"](null, "", href);
  render();
}

/** @param {string} [signInReason] */
async function render(signInReason) {
  visit.abort();
  const { signal } = (visit = new AbortController());
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
  const path = location.pathname.replace(/^\/console\/?|\/$/g, "");
  if (signInReason || path === "sign-in" || !(credential("key") || credential("admin"))) {
    document.title = "Sign in · Orama";
    const done = () => navigate(path === "sign-in" ? link("") : location.href, true);
    app.replaceChildren(signInPage(done, signInReason));
    main.replaceChildren();
    app.ariaBusy = null;
    return app.querySelector("input")?.focus();
  }
  const home = credential("key") ? ROUTES.find((entry) => can(...entry.needs))?.path : "cluster";
  if (!path && home) return navigate(link(home), true);

  const route = ROUTES.find((entry) => entry.path === (path || "overview"));
  drawSidebar(route);
  if (!frame.isConnected) app.replaceChildren(frame);
  app.ariaBusy = "true";
  const view = createView(signal, navigate);
  view.every(HEARTBEAT_MILLIS, () => heartbeat(signal));
  const content = await page(route, view).catch((error) => [
    header(route?.title),
    errorState(error, () => location.reload()),
  ]);
  if (signal.aborted) return;
  fill(main, content);
  app.ariaBusy = null;
  const title = main.querySelector("h1");
  document.title = `${title?.textContent ?? route?.title} · Orama`;
  const shown = `${path} ${title?.textContent}`;
  if (lastShown && lastShown !== shown) {
    scrollTo(0, 0);
    title?.focus();
  } else if (lastShown && document.activeElement === document.body) title?.focus({ preventScroll: true });
  lastShown = shown;
}

/** @param {import("./core/routes.js").Route | undefined} route @param {View} view */
async function page(route, view) {
  if (!route)
    return [header("Page not found"), empty("There is no page at this address", "Choose a page in the sidebar.")];
  if (can(...route.needs)) {
    // Checks that the node responds before importing the page, because a browser never retries a failed import.
    if (!imported.has(route)) await view.api.get("/v1/version");
    const module = await route.load();
    imported.add(route);
    return module.default(view);
  }
  const needs = route.needs.map((need) => TOKENS[need] ?? `an API key with the scope ${need}`);
  const signIn = h("a.button", { href: link("sign-in") }, "Sign in");
  return [header(route.title), empty("You do not have access", `This page needs ${needs.join(", or ")}.`, signIn)];
}

/** Signs in with the code in the link of `orama dev`, if there is one, and shows the latest function. */
async function open() {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  if (!code) return render();
  history.replaceState(null, "", location.pathname + location.search);
  try {
    await redeem(code);
    navigate(location.pathname === link("") ? link("function") : location.href, true);
  } catch (error) {
    render(credential("key") ? undefined : /** @type {Error} */ (error).message);
  }
}

document.addEventListener("click", (event) => {
  const anchor = /** @type {Element} */ (event.target).closest("a");
  const isPlain = !(event.defaultPrevented || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey);
  if (!isPlain || !anchor?.href.startsWith(location.origin + link(""))) return;
  event.preventDefault();
  if (!anchor.ariaDisabled) navigate(anchor.href, anchor.href === location.href);
});
// Ignores the `AbortError` of requests that were cancelled by leaving a view.
addEventListener("unhandledrejection", (event) => event.reason?.name === "AbortError" && event.preventDefault());
addEventListener("popstate", open);
events.addEventListener("session", (event) => render(/** @type {CustomEvent} */ (event).detail));
open();
