// Where clients reach a function.
import { copyButton, h, notice, text } from "../../ui.js";

/** @typedef {Schemas["FunctionInfo"]} Version */

/** The site's URLs, or else the invoke URL. @param {Version} version */
export function urlsOf({ urls }) {
  if (!urls?.invoke) return [];
  return urls.site?.length ? urls.site : [urls.invoke];
}

/** Whether a browser can open the function's URLs. @param {Version} version */
export const canOpen = (version) => version.is_public && !version.ws_persistent && version.status === "active";

/** A link that gives the tenant's page no access to the console's tab. @param {string} href @param {Child} label */
export const openLink = (href, label) => h("a", { href, target: "_blank", rel: "noopener noreferrer" }, label);

/** Explains why a function with `site` has no URL of a site. @param {Version} version */
function siteNote({ site, urls, namespace, status }) {
  if (!site || status !== "active" || urls?.site?.length) return undefined;
  if (!urls?.site) return notice("info", "A function that was deployed later serves the namespace’s site.");
  return notice(
    "warn",
    "This site has no host name yet. The operator starts the nodes with ",
    h("code", "--base-domain DOMAIN"),
    ", or runs ",
    h("code", `orama domain add DOMAIN --namespace ${namespace}`),
    ".",
  );
}

/** @param {Version} version */
export function urlList(version) {
  if (!version.urls) return undefined;
  const urls = urlsOf(version);
  if (!urls.length) return h("p.muted", "It has no URL: triggers and other functions invoke it.");
  const row = (/** @type {string} */ url) =>
    h(
      "div.row",
      canOpen(version) ? openLink(url, url) : h("span.mono", text(url, 400)),
      copyButton(url, "Copy URL"),
      version.ws_persistent && h("span.muted", "A WebSocket."),
      !version.is_public && h("span.muted", "Needs an API key or a token."),
    );
  const mayHaveProxy = version.urls.is_direct && !urls.some((url) => new URL(url).hostname.endsWith(".localhost"));
  const hint = ["This is the node’s own port. Behind a proxy, the operator sets ", h("code", "--public-url"), "."];
  return h("div.urls.stack.tight", urls.map(row), mayHaveProxy && h("small.muted", hint), siteNote(version));
}
