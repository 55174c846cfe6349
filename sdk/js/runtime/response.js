// `Response`.
import { system } from "orama:native";
import { Body, PLAIN_TEXT, copyContent, extract, setContent } from "./body.js";
import { tag } from "./bytes.js";
import { Headers, guarded, headersFrom, listsOf } from "./headers.js";
import { isWorkers } from "./loop.js";
import { withPrefix } from "./request.js";
import { ReadableStream, sized } from "./streams/readable.js";
import { URL } from "./url.js";

const REDIRECTS = [301, 302, 303, 307, 308];
const DEFAULT_DETAILS = { statusText: "", url: "", type: "default", redirected: false, webSocket: null };
const STATUS_TEXT = /^[\t -~\x80-\xff]*$/;

const hasNoBody = (status) => status === 204 || status === 205 || status === 304 || status === 101;
/** Makes headers immutable, but only with `compatibility: workers`: other scripts may rely on changing them. */
const immutable = (headers) => (isWorkers() ? guarded(headers) : headers);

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
/** The headers of the response to an incoming request as JSON, for the host. */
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
      response.#headers = immutable(headersFrom(headers));
      const length = response.#headers.get("content-length");
      if (length && content instanceof ReadableStream) sized(content, Number(length));
      setContent(response, hasNoBody(status) ? null : content);
      return response;
    };
    headersAsJson = (response, request) => {
      if (response.#headers) {
        const lists = listsOf(response.#headers);
        const location = lists.location?.map((target) => withPrefix(request, target));
        return JSON.stringify(location ? { ...lists, location } : lists);
      }
      if (response.#contentType === "application/json") return '{"content-type":"application/json"}';
      return response.#contentType ? `{"content-type":${JSON.stringify(response.#contentType)}}` : "";
    };
  }

  /** @param {any} body @param {any} init */
  constructor(body = undefined, init = undefined) {
    super();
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
        if (!STATUS_TEXT.test(statusText) && isWorkers()) throw new TypeError("statusText has an invalid character");
      }
      if (headers !== undefined && !(this.#contentType = system.onlyContentType(headers)))
        this.#headers = new Headers(headers);
    }
    if (typeof body === "string") this.#fill(body, PLAIN_TEXT);
    else if (body !== undefined && body !== null) this.#fill(...extract(body));
  }

  #fill(content, type) {
    if (this.#status !== 200 && hasNoBody(this.#status)) {
      if (content.length === 0 && isWorkers()) return;
      throw new TypeError(`a response with the status ${this.#status} cannot have a body`);
    }
    setContent(this, content);
    this.#contentType ||= type;
    if (type && this.#headers) listsOf(this.#headers)["content-type"] ??= [type];
  }

  static json(value, init = undefined) {
    const text = JSON.stringify(value);
    if (text === undefined) throw new TypeError("Value is not JSON serializable");
    const response = new Response(null, init);
    response.#fill(text, "application/json");
    return response;
  }

  static redirect(url, status = 302) {
    const location = new URL(url).href;
    if (!REDIRECTS.includes(+status)) throw new RangeError(`Invalid status code ${status}`);
    const response = new Response(null, { status, headers: { location } });
    immutable(response.#headers);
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
