// Creates the `View` of a page: its URL state, API client and timers. Leaving the page cancels its reads and timers.
import { client, sleep, url } from "./api.js";

/** The URL of a page, as in `link("logs", { status: "failed" })`. @param {string} page @param {Query} [query] */
export const link = (page, query) => url(`/console/${page}`, query);

/** @param {AbortSignal} signal @param {(href: string, replace?: boolean) => void} navigate @returns {View} */
export function createView(signal, navigate) {
  const path = location.pathname;
  /** @type {View} */
  const view = {
    query: new URLSearchParams(location.search),
    signal,
    api: client(signal),
    operatorApi: client(signal, "admin"),
    href: (changes) => url(path, { ...Object.fromEntries(view.query), ...changes }),
    setQuery(changes) {
      if (signal.aborted) return;
      history.replaceState(null, "", view.href(changes));
      view.query = new URLSearchParams(location.search);
    },
    go: (href, options) => signal.aborted || navigate(href, options?.replace),
    reload: () => view.go(location.href, { replace: true }),
    async every(millis, task) {
      for (await sleep(millis); !signal.aborted; await sleep(millis)) {
        try {
          if (!document.hidden) await task();
        } catch (error) {
          if (!signal.aborted) reportError(error);
        }
      }
    },
  };
  return view;
}
