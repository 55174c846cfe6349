// `Request`.
import { Body, copyContent, extract, setContent, takeContent } from "./body.js";
import { decode, tag } from "./bytes.js";
import { AbortSignal } from "./events.js";
import { Headers, TOKEN, headersFrom, listsOf } from "./headers.js";
import { URL } from "./url.js";

const METHODS = ["DELETE", "GET", "HEAD", "OPTIONS", "POST", "PUT"];
/** Passed instead of a URL to construct an empty request, which the runtime then fills in. */
const EMPTY = Symbol();

function checkedMethod(method) {
  if (!TOKEN.test(method)) throw new TypeError(`'${method}' is not a valid HTTP method`);
  const upper = `${method}`.toUpperCase();
  return METHODS.includes(upper) ? upper : `${method}`;
}

/** Builds the request of the invocation. `head` is the result of `get_http_request`. */
export let incomingRequest;
/** Returns the request's abort signal, if it has one. */
export let signalOf;
/**
 * Returns the `Location` that a client needs. Below `/v1/invoke/NAMESPACE/NAME`, the URL of an incoming request lacks
 * that prefix, and so do the URLs that a handler derives from it. Paths of the platform's API stay as they are.
 * @type {(request: Request, location: string) => string}
 */
export let withPrefix;

export class Request extends Body {
  /** Method, URL and headers. For an incoming request, unparsed bytes until first use. */
  #head;
  #headers;
  #signal;
  #redirect;

  static {
    incomingRequest = (head, body) => {
      const request = new Request(EMPTY);
      request.#head = head ?? { method: "POST", url: "http://function/", headers: {} };
      if (body.length > 0) setContent(request, body);
      return request;
    };
    signalOf = (request) => request.#signal;
    withPrefix = (request, location) => {
      const { url, prefix } = request.#parsed;
      if (!prefix) return location;
      const own = URL.canParse(url) ? new URL(url).origin : "";
      const origin = location.startsWith(`${own}/`) ? own : "";
      const path = location.slice(origin.length);
      return /^\/(?!\/|v1\/)/.test(path) ? origin + prefix + path : location;
    };
  }

  constructor(input, init) {
    super();
    if (input === EMPTY) return;
    const from = input instanceof Request ? input : undefined;
    const method = checkedMethod(init?.method ?? from?.method ?? "GET");
    this.#head = { method, url: from?.url ?? new URL(input).href };
    this.#headers = new Headers(init?.headers ?? from?.headers);
    this.#signal = init?.signal ?? (from ? from.#signal : undefined);
    this.#redirect = init?.redirect ?? (from ? from.#redirect : undefined);
    let [content, type] = extract(init?.body);
    content ??= from ? takeContent(from) : null;
    if (content !== null && (method === "GET" || method === "HEAD"))
      throw new TypeError("Request with GET/HEAD method cannot have body");
    if (type) listsOf(this.#headers)["content-type"] ??= [type];
    setContent(this, content);
  }

  get #parsed() {
    if (this.#head instanceof Uint8Array) {
      const { method, host, path, prefix, query, headers, client } = JSON.parse(decode(this.#head));
      const scheme = headers["X-Forwarded-Proto"]?.[0] === "https" ? "https" : "http";
      this.#head = {
        method,
        url: `${scheme}://${host || "function"}${path}${query ? `?${query}` : ""}`,
        prefix,
        headers,
        client,
      };
    }
    return this.#head;
  }

  get method() {
    return this.#parsed.method;
  }

  get url() {
    return this.#parsed.url;
  }

  get headers() {
    return (this.#headers ??= headersFrom(this.#parsed.headers));
  }

  /** The remote address of an incoming request. Non-standard. */
  get client() {
    return this.#parsed.client;
  }

  get signal() {
    return (this.#signal ??= new AbortSignal());
  }

  get redirect() {
    return this.#redirect ?? "follow";
  }

  clone() {
    const copy = new Request(EMPTY);
    setContent(copy, copyContent(this));
    copy.#head = this.#head;
    copy.#headers = headersFrom(listsOf(this.headers));
    copy.#signal = this.#signal;
    copy.#redirect = this.#redirect;
    return copy;
  }
}

tag(Request);
