// `Request`.
import { system } from "orama:native";
import { Body, copyContent, extract, hasContent, setContent, takeContent } from "./body.js";
import { decode, tag } from "./bytes.js";
import { AbortSignal } from "./events.js";
import { Headers, headersFrom, listsOf, lowerToken } from "./headers.js";
import { streamedBody } from "./request-body.js";
import { dictionary } from "./streams/arguments.js";
import { URL } from "./url.js";

const { requestLine } = system;
const METHODS = ["DELETE", "GET", "HEAD", "OPTIONS", "POST", "PUT"];
/** Passed instead of a URL to construct an empty request, which the runtime then fills in. */
const EMPTY = Symbol();

/** The allowed values of options, starting with the default. Only `redirect` has an effect on a server. */
const CHOICES = {
  cache: ["default", "no-store", "reload", "no-cache", "force-cache", "only-if-cached"],
  credentials: ["same-origin", "omit", "include"],
  duplex: ["half"],
  mode: ["cors", "same-origin", "no-cors"],
  redirect: ["follow", "error", "manual"],
};
const OPTIONS = [...Object.keys(CHOICES), "cf", "integrity", "keepalive", "referrer", "referrerPolicy"];

/** Incoming requests do not follow redirects, so that a proxying `fetch(request)` passes them on to the client. */
const INCOMING_OPTIONS = { redirect: "manual" };
/** There is no geolocation. "XX" is Cloudflare's code for an unknown country. */
const newCf = () => ({
  asn: 0,
  asOrganization: "",
  colo: "",
  country: "XX",
  httpProtocol: "HTTP/1.1",
  tlsCipher: "",
  tlsVersion: "",
});
let hasCf = false;
export const provideCf = () => (hasCf = true);

/** Returns `options` with the changes in `init`. Copies of a request share the object, so it is never modified. */
function withOptions(options, init) {
  for (const name of OPTIONS) {
    const value = init[name];
    if (value === undefined || value === null) continue;
    if (CHOICES[name]?.includes(value) === false)
      throw new TypeError(`${name} must be one of "${CHOICES[name].join('", "')}", not "${value}"`);
    options = { ...options, [name]: value };
  }
  return options;
}

function checkedMethod(method) {
  if (METHODS.includes(method)) return method;
  if (!lowerToken(method)) throw new TypeError(`'${method}' is not a valid HTTP method`);
  const upper = `${method}`.toUpperCase();
  return METHODS.includes(upper) ? upper : `${method}`;
}

/** As on workerd, `body` is null only if the request declares none. @param {Request} request */
const hasEmptyBody = ({ method, headers }) =>
  method !== "HEAD" && (headers.has("content-length") || headers.has("transfer-encoding"));

/** Builds the request of the invocation. `head` is the result of `get_http_request`. A null `body` is streamed. */
export let incomingRequest;
/** Returns the request's abort signal, if it has one. */
export let signalOf;
/**
 * Adds the `/v1/invoke/NAMESPACE/NAME` prefix to a redirect's `Location`. Handlers see URLs without that prefix, but
 * clients need it. Paths of the platform's API are left unchanged.
 * @type {(request: Request, location: string) => string}
 */
export let withPrefix;

export class Request extends Body {
  /** Method, URL and headers. For an incoming request, unparsed bytes until first use. */
  #head;
  /** Method and URL alone, which are much cheaper than parsing the whole head. */
  #line;
  #headers;
  #signal;
  #options;

  static {
    incomingRequest = (head, body) => {
      const request = new Request(EMPTY);
      request.#head = head ?? { method: "POST", url: "http://function/", headers: {} };
      request.#options = hasCf ? { redirect: INCOMING_OPTIONS.redirect, cf: newCf() } : INCOMING_OPTIONS;
      if (body === null) setContent(request, streamedBody(request.headers.get("content-length")));
      else if (body?.length > 0) setContent(request, body);
      else if (head && request.method !== "GET" && hasEmptyBody(request)) setContent(request, "");
      return request;
    };
    signalOf = (request) => request.#signal;
    withPrefix = (request, location) => {
      const { url, prefix } = Request.#parsed(request);
      if (!prefix) return location;
      const ownOrigin = URL.canParse(url) ? new URL(url).origin : "";
      const origin = location.startsWith(`${ownOrigin}/`) ? ownOrigin : "";
      const path = location.slice(origin.length);
      return /^\/(?!\/|v1\/)/.test(path) ? origin + prefix + path : location;
    };
  }

  /** @param {any} init */
  constructor(input, init = undefined) {
    super(null);
    if (input === EMPTY) return;
    init = dictionary(init, "the options");
    /** @type {any} */
    const source = input instanceof Request ? input : undefined;
    // A proxy of a request has no private fields, so it is read through its getters.
    const native = source && #head in source ? source : undefined;
    const method = checkedMethod(init.method ?? source?.method ?? "GET");
    this.#line = this.#head = { method, url: source?.url ?? new URL(input).href };
    this.#options = withOptions(native ? native.#options : source && withOptions(undefined, source), init);
    const { body, headers, signal = source?.signal } = init;
    this.#headers = new Headers(headers ?? source?.headers);
    this.#signal = signal ?? undefined;
    const [content, type] = extract(body ?? (native ? null : source?.body));
    const inherits = content === null && native && hasContent(native);
    // A client may send a GET with a body, which can then be passed on.
    const isPassedOn = inherits ? method === native.method : init instanceof Request;
    if ((content !== null || inherits) && (method === "GET" || method === "HEAD") && !isPassedOn)
      throw new TypeError("Request with GET/HEAD method cannot have body");
    if (type) listsOf(this.#headers)["content-type"] ??= [type];
    setContent(this, inherits ? takeContent(native) : content);
  }

  /** @param {Request} request */
  static #parsed(request) {
    if (request.#head instanceof Uint8Array) {
      const { method, host, path, prefix, query, headers, client } = JSON.parse(decode(request.#head));
      const scheme = headers["X-Forwarded-Proto"]?.[0] === "https" ? "https" : "http";
      const url = `${scheme}://${host || "function"}${path}${query ? `?${query}` : ""}`;
      request.#head = { method, url, prefix, headers, client };
    }
    return request.#head;
  }

  get method() {
    return (this.#line ??= requestLine(this.#head) ?? Request.#parsed(this)).method;
  }

  get url() {
    return (this.#line ??= requestLine(this.#head) ?? Request.#parsed(this)).url;
  }

  get headers() {
    return (this.#headers ??= headersFrom(Request.#parsed(this).headers));
  }

  /** The remote address of an incoming request. Non-standard. */
  get client() {
    return Request.#parsed(this).client;
  }

  get signal() {
    return (this.#signal ??= new AbortSignal());
  }

  /** The option of Cloudflare Workers. Only `caches` reads it. An incoming request has it only in a Wrangler project. */
  get cf() {
    return this.#options?.cf;
  }

  get redirect() {
    return this.#options?.redirect ?? "follow";
  }

  get cache() {
    return this.#options?.cache ?? "default";
  }

  get credentials() {
    return this.#options?.credentials ?? "same-origin";
  }

  get mode() {
    return this.#options?.mode ?? "cors";
  }

  get integrity() {
    return this.#options?.integrity ?? "";
  }

  get keepalive() {
    return Boolean(this.#options?.keepalive);
  }

  get referrer() {
    return this.#options?.referrer ?? "about:client";
  }

  get referrerPolicy() {
    return this.#options?.referrerPolicy ?? "";
  }

  get destination() {
    return "";
  }

  get duplex() {
    return "half";
  }

  get isReloadNavigation() {
    return false;
  }

  get isHistoryNavigation() {
    return false;
  }

  clone() {
    const copy = new Request(EMPTY);
    setContent(copy, copyContent(this));
    copy.#head = this.#head;
    copy.#headers = new Headers(this.headers);
    copy.#signal = this.signal;
    copy.#options = this.#options;
    return copy;
  }
}

tag(Request);
