// `Response`.
import { Body, copyContent, extract, setContent } from "./body.js";
import { tag } from "./bytes.js";
import { Headers, headersFrom, listsOf } from "./headers.js";
import { withPrefix } from "./request.js";
import { URL } from "./url.js";

const WITHOUT_BODY = [204, 205, 304];
const REDIRECTS = [301, 302, 303, 307, 308];

/** The response to a `fetch`. */
export let fetchedResponse;
/** The headers of the response to an incoming request as JSON, for the host. */
export let headersAsJson;

export class Response extends Body {
  #status = 200;
  #statusText = "";
  #url = "";
  #type = "default";
  /** Created on first use: most responses have only a content type, and never read it. */
  #headers;
  #contentType;

  static {
    fetchedResponse = (url, status, headers, content) => {
      const response = new Response();
      response.#url = url;
      response.#type = "basic";
      response.#status = status;
      response.#headers = headersFrom(headers);
      setContent(response, WITHOUT_BODY.includes(status) ? null : content);
      return response;
    };
    headersAsJson = (response, request) => {
      if (response.#headers) {
        const lists = listsOf(response.#headers);
        const location = lists.location?.map((target) => withPrefix(request, target));
        return JSON.stringify(location ? { ...lists, location } : lists);
      }
      return response.#contentType ? `{"content-type":${JSON.stringify(response.#contentType)}}` : "";
    };
  }

  constructor(body, init) {
    super();
    if (init !== undefined && init !== null) {
      const { status = 200, statusText = "", headers } = init;
      this.#status = Math.trunc(status);
      if (!(this.#status >= 200 && this.#status <= 599))
        throw new RangeError("the status must be in the range of 200 to 599");
      this.#statusText = `${statusText}`;
      if (headers !== undefined)
        this.#headers = headers instanceof Headers ? headersFrom(listsOf(headers)) : new Headers(headers);
    }
    if (body !== undefined && body !== null) this.#fill(...extract(body));
  }

  #fill(content, type) {
    if (WITHOUT_BODY.includes(this.#status))
      throw new TypeError(`a response with the status ${this.#status} cannot have a body`);
    setContent(this, content);
    this.#contentType = type;
    if (type && this.#headers) listsOf(this.#headers)["content-type"] ??= [type];
  }

  static json(value, init) {
    const text = JSON.stringify(value);
    if (text === undefined) throw new TypeError("Value is not JSON serializable");
    const response = new Response(null, init);
    response.#fill(text, "application/json");
    return response;
  }

  static redirect(url, status = 302) {
    if (!REDIRECTS.includes(status)) throw new RangeError(`Invalid status code ${status}`);
    return new Response(null, { status, headers: { location: new URL(url).href } });
  }

  static error() {
    const response = new Response();
    response.#status = 0;
    response.#type = "error";
    return response;
  }

  get status() {
    return this.#status;
  }

  get statusText() {
    return this.#statusText;
  }

  get ok() {
    return this.#status >= 200 && this.#status <= 299;
  }

  get headers() {
    return (this.#headers ??= headersFrom(this.#contentType ? { "content-type": [this.#contentType] } : {}));
  }

  get url() {
    return this.#url;
  }

  get type() {
    return this.#type;
  }

  get redirected() {
    return false;
  }

  clone() {
    const copy = fetchedResponse(this.#url, this.#status, listsOf(this.headers), copyContent(this));
    copy.#statusText = this.#statusText;
    copy.#type = this.#type;
    return copy;
  }
}

tag(Response);
