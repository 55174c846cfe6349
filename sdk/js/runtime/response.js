// `Response`.
import { system } from "orama:native";
import { Body, PLAIN_TEXT, copyContent, extract, setContent } from "./body.js";
import { responseJson, tag } from "./bytes.js";
import { Headers, guarded, headersFrom, listsOf } from "./headers.js";
import { withPrefix } from "./request.js";
import { ReadableStream, sized } from "./streams/readable.js";
import { URL } from "./url.js";

const REDIRECTS = [301, 302, 303, 307, 308];
const DEFAULT_DETAILS = { statusText: "", url: "", type: "default", redirected: false, webSocket: null };
const STATUS_TEXT = /^[\t -~\x80-\xff]*$/;
const jsonOfType = (type) => `{"content-type":${JSON.stringify(type)}}`;
/** The headers of most responses as JSON, by their content type. */
const COMMON_HEADERS = { __proto__: null };
for (const type of ["application/json", PLAIN_TEXT, "text/html; charset=UTF-8", "text/html; charset=utf-8"])
  COMMON_HEADERS[type] = jsonOfType(type);

const hasNoBody = (status) => status === 204 || status === 205 || status === 304 || status === 101;

/**
 * Drops `Content-Encoding` if the body is not actually compressed. Cloudflare would compress it, but Orama does not.
 * @param {Record<string, any>} lists
 * @param {string | Uint8Array} start The body, or its first chunk.
 */
function withTrueEncoding(lists, start) {
  const { "content-encoding": encoding, ...others } = lists;
  const isGzip = /^(x-)?gzip$/i.test(encoding);
  const isPlain = isGzip ? start[0] !== 0x1f : typeof start === "string" && /^(br|deflate|zstd)$/i.test(encoding);
  return isPlain ? others : lists;
}

/**
 * @typedef {object} WebSocketHooks
 * @property {(socket: unknown, status: number, body: any) => void} check Throws unless these make an upgrade.
 * @property {(socket: unknown, headers: string, request: any) => Promise<void> | undefined} respond Gives the socket to
 *   the client. If the script has the other end, the promise resolves when that has closed.
 * @property {(url: string, headers: string[][], signal?: AbortSignal) => Promise<Response>} fetch Sends an upgrade.
 * @property {() => void} forget Clears the state of the previous invocation.
 */
/** @type {WebSocketHooks | undefined} Set only in the extended engine, by bindings/websockets/. */
export let webSockets;
export const setWebSockets = (/** @type {WebSocketHooks} */ hooks) => (webSockets = hooks);

/** The response to a `fetch`. */
export let fetchedResponse;
/**
 * The headers of the response to an incoming request as JSON, for the host. `start` is the body, or its first chunk.
 * @type {(response: Response, request: any, start: string | Uint8Array) => string}
 */
export let headersAsJson;

export class Response extends Body {
  #status = 200;
  /** Rarely set fields, grouped to keep the constructor fast. Clones share the object, so it is never modified. */
  #details = DEFAULT_DETAILS;
  /** Created on first use: most responses have only a content type, and never read it. */
  #headers;
  #contentType;

  static {
    fetchedResponse = (
      url,
      status,
      headers,
      content,
      { statusText = "", redirected = false, webSocket = null } = {},
    ) => {
      const response = new Response();
      response.#status = status;
      response.#details = { statusText, url, type: "basic", redirected, webSocket };
      response.#headers = guarded(headersFrom(headers));
      const length = response.#headers.get("content-length");
      if (length && content instanceof ReadableStream) sized(content, Number(length));
      setContent(response, hasNoBody(status) ? null : content);
      return response;
    };
    headersAsJson = (response, request, start) => {
      if (response.#headers) {
        let lists = listsOf(response.#headers);
        if (lists["content-encoding"] && start.length > 0 && response.#status !== 206)
          lists = withTrueEncoding(lists, start);
        const location = lists.location?.map((target) => withPrefix(request, target));
        return JSON.stringify(location ? { ...lists, location } : lists);
      }
      const type = response.#contentType;
      return type ? (COMMON_HEADERS[type] ?? jsonOfType(type)) : "";
    };
  }

  /** @param {any} body @param {any} init */
  constructor(body = undefined, init = undefined) {
    const isText = typeof body === "string";
    super(isText ? body : null);
    if (init !== undefined && init !== null) {
      const { status = 200, statusText = "", headers } = init;
      if (webSockets && (init.webSocket || status === 101)) {
        webSockets.check(init.webSocket, status, body);
        this.#status = 101;
        this.#details = { ...DEFAULT_DETAILS, webSocket: init.webSocket };
      } else if (status !== 200) {
        this.#status = Math.trunc(status);
        if (!(this.#status >= 200 && this.#status <= 599))
          throw new RangeError("the status must be in the range of 200 to 599");
      }
      if (statusText !== "") {
        this.#details = { ...this.#details, statusText: `${statusText}` };
        if (!STATUS_TEXT.test(statusText)) throw new TypeError("statusText has an invalid character");
      }
      if (headers !== undefined && !(this.#contentType = system.onlyContentType(headers)))
        this.#headers = new Headers(headers);
    }
    if (isText && this.#status === 200 && !this.#headers) this.#contentType ||= PLAIN_TEXT;
    else if (isText) Response.#fill(this, body, PLAIN_TEXT);
    else if (body !== undefined && body !== null) Response.#fill(this, ...extract(body));
  }

  /** @param {Response} response @param {any} [content] @param {string} [type] */
  static #fill(response, content, type) {
    if (response.#status !== 200 && hasNoBody(response.#status)) {
      if (content.length === 0) return setContent(response, null);
      throw new TypeError(`a response with the status ${response.#status} cannot have a body`);
    }
    setContent(response, content);
    response.#contentType ||= type;
    if (type && response.#headers) listsOf(response.#headers)["content-type"] ??= [type];
  }

  static json(value, init = undefined) {
    const text = responseJson(value);
    if (text === undefined) throw new TypeError("Value is not JSON serializable");
    const response = new Response(null, init);
    Response.#fill(response, text, "application/json");
    return response;
  }

  static redirect(url, status = 302) {
    const location = new URL(url).href;
    if (!REDIRECTS.includes(+status)) throw new RangeError(`Invalid status code ${status}`);
    const response = new Response(null, { status, headers: { location } });
    guarded(response.#headers);
    return response;
  }

  static error() {
    const response = new Response();
    response.#status = 0;
    response.#details = { ...DEFAULT_DETAILS, type: "error" };
    response.#headers = guarded(new Headers());
    return response;
  }

  get status() {
    return this.#status;
  }

  get statusText() {
    return this.#details.statusText;
  }

  get ok() {
    return this.#status >= 200 && this.#status <= 299;
  }

  get headers() {
    return (this.#headers ??= headersFrom(this.#contentType ? { "content-type": [this.#contentType] } : {}));
  }

  get url() {
    return this.#details.url;
  }

  get type() {
    return this.#details.type;
  }

  get redirected() {
    return this.#details.redirected;
  }

  get webSocket() {
    return this.#details.webSocket;
  }

  clone() {
    if (this.#status === 101) throw new TypeError("Cannot clone a response to a WebSocket handshake.");
    const copy = new Response();
    setContent(copy, copyContent(this));
    copy.#status = this.#status;
    copy.#details = this.#details;
    copy.#contentType = this.#contentType;
    copy.#headers = this.#headers && guarded(new Headers(this.#headers), this.#headers);
    return copy;
  }
}

tag(Response);
