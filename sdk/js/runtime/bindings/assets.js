// `env.ASSETS`. The host finds the response, with the same code as the gateway.
import { host } from "orama:native";
import { decode } from "../bytes.js";
import { withReason } from "../platform.js";
import { Request } from "../request.js";
import { fetchedResponse } from "../response.js";
import { ReadableStream, sized } from "../streams/readable.js";
import { URL } from "../url.js";

const REDIRECTS_MAX = 20;

/** @returns {never} */
function unavailable() {
  throw withReason("the static assets cannot be read");
}

/** A large file is a stream, so that it need not fit into memory. @param {string} file @param {number} size */
export function contentOf(file, size) {
  const first = size === 0 ? "" : (host.assets_read(file, 0) ?? unavailable());
  let at = first.length;
  if (at === size) return first;
  const stream = new ReadableStream({
    start: (/** @type {any} */ controller) => controller.enqueue(first),
    pull(/** @type {any} */ controller) {
      const chunk = host.assets_read(file, at) ?? unavailable();
      controller.enqueue(chunk);
      if ((at += chunk.length) === size) controller.close();
    },
  });
  return sized(stream, size);
}

/** @param {Request | URL | string} input @param {object} [init] */
async function fetch(input, init) {
  const request = new Request(input, init);
  let [url, method] = [new URL(request.url), request.method];
  for (let redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
    const found = host.assets_fetch(method, url.pathname + url.search) ?? unavailable();
    const { status, headers, file, size = 0 } = JSON.parse(decode(found));
    if (status > 300 && status < 400 && request.redirect === "follow") {
      url = new URL(headers.location[0], url);
      if (status < 307 && method !== "HEAD") method = "GET";
      continue;
    }
    const isUnchanged = status === 200 && request.headers.get("if-none-match")?.includes(headers.etag[0]);
    const content = isUnchanged || method === "HEAD" ? null : contentOf(file, size);
    return fetchedResponse(url.href, isUnchanged ? 304 : status, headers, content, { redirected: redirects > 0 });
  }
  throw new TypeError("Too many redirects");
}

export default () => ({ fetch });
