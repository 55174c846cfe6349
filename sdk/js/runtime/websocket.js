// `WebSocket`, the client. The host speaks the protocol.
import { host } from "orama:native";
import { Blob, contentOf } from "./blob.js";
import { bytesOf, concat, decode, encode, isBinary, tag } from "./bytes.js";
import { CloseEvent, ErrorEvent, Event, EventTarget, MessageEvent, defineHandlers, fire } from "./events.js";
import { BINARY, CLOSE, HEAD, TEXT } from "./frames.js";
import { Headers, lowerToken } from "./headers.js";
import { atTopLevel } from "./loop.js";
import { Operation } from "./operations.js";
import { URL } from "./url.js";

const [CONNECTING, OPEN, CLOSING, CLOSED] = [0, 1, 2, 3];
/** The close codes for a Close frame without a code, and for no Close frame. */
const [NO_STATUS, ABNORMAL] = [1005, 1006];

export class WebSocket extends EventTarget {
  #url;
  #operation;
  #state = CONNECTING;
  #protocol = "";
  #binaryType = "arraybuffer";

  /** The second argument may also be `{ protocols, headers }`, as in Node.js. */
  constructor(url, options) {
    super();
    if (atTopLevel) throw new Error("a WebSocket cannot be opened at the top level: do this in a handler");
    this.#url = URL.canParse(url) ? new URL(url).href.replace(/^http/, "ws") : "";
    if (!/^wss?:[^#]*$/.test(this.#url))
      throw new DOMException("The URL must begin with ws: or wss:, and have no fragment", "SyntaxError");
    const { protocols = [], headers } = options?.[Symbol.iterator]
      ? { protocols: options, headers: [] }
      : { ...options };
    const offered = typeof protocols === "string" ? [protocols] : [...protocols];
    if (!offered.every(lowerToken) || new Set(offered).size < offered.length)
      throw new DOMException("A subprotocol is invalid or repeated", "SyntaxError");
    const all = new Headers(headers);
    if (offered.length > 0) all.set("sec-websocket-protocol", offered.join(", "));
    const request = { url: this.#url.replace("ws", "http"), headers: [...all] };
    this.#operation = new Operation(host.websocket_start(JSON.stringify(request)));
    this.#run(offered);
  }

  async #run(offered) {
    let close = { code: ABNORMAL, reason: "", wasClean: false };
    try {
      for (const { origin } = new URL(this.#url); !close.wasClean; ) {
        const frame = await this.#operation.next();
        if (!frame || (frame.kind === HEAD && this.#state !== CONNECTING))
          throw new Error("it was closed before it was open");
        const { kind, data } = frame;
        if (kind === HEAD) this.#open(JSON.parse(decode(data)).headers["Sec-Websocket-Protocol"]?.[0], offered);
        else if (kind === CLOSE) {
          const code = data.length > 0 ? data[0] * 256 + data[1] : NO_STATUS;
          close = { code, reason: decode(data.subarray(2)), wasClean: true };
        } else if (this.#state === OPEN) {
          const content = kind === TEXT ? decode(data) : this.#binaryType === "blob" ? new Blob([data]) : data.buffer;
          fire(this, new MessageEvent("message", { data: content, origin }));
        }
      }
    } catch (cause) {
      this.#state = CLOSED;
      const error = new Error(`WebSocket failed: ${/** @type {Error} */ (cause)?.message}`);
      fire(this, new ErrorEvent("error", { error, message: error.message }));
    }
    this.#operation.cancel();
    this.#state = CLOSED;
    fire(this, new CloseEvent("close", close));
  }

  #open(protocol, offered) {
    if (protocol === undefined ? offered.length > 0 : !offered.includes(protocol))
      throw new Error("the server chose none of the offered subprotocols");
    this.#protocol = protocol ?? "";
    this.#state = OPEN;
    fire(this, new Event("open"));
  }

  #queue(kind, data) {
    if (!host.websocket_send(this.#operation.descriptor, kind, data))
      throw new RangeError("the message exceeds 1 MiB, or the unsent messages exceed the function's memory limit");
  }

  send(data) {
    if (this.#state === CONNECTING) throw new DOMException("The WebSocket is not open yet", "InvalidStateError");
    if (this.#state !== OPEN) return;
    if (data instanceof Blob) this.#queue(BINARY, contentOf(data));
    else if (isBinary(data)) this.#queue(BINARY, bytesOf(data));
    else this.#queue(TEXT, `${data}`);
  }

  close(code, reason = "") {
    if (code !== undefined && code !== 1000 && !(code >= 3000 && code <= 4999))
      throw new DOMException("The close code must be 1000, or from 3000 to 4999", "InvalidAccessError");
    const text = encode(`${reason}`);
    if (text.length > 123) throw new DOMException("The reason exceeds 123 bytes", "SyntaxError");
    if (this.#state === CONNECTING) this.#operation.cancel();
    else if (this.#state !== OPEN) return;
    else if (code === undefined && text.length === 0) this.#queue(CLOSE, "");
    else this.#queue(CLOSE, concat([Uint8Array.of((code ??= 1000) >> 8, code), text]));
    this.#state = CLOSING;
  }

  get url() {
    return this.#url;
  }

  get readyState() {
    return this.#state;
  }

  get protocol() {
    return this.#protocol;
  }

  get extensions() {
    return "";
  }

  get bufferedAmount() {
    return 0;
  }

  get binaryType() {
    return this.#binaryType;
  }

  set binaryType(type) {
    if (type === "blob" || type === "arraybuffer") this.#binaryType = type;
  }
}

for (const target of [WebSocket, WebSocket.prototype]) Object.assign(target, { CONNECTING, OPEN, CLOSING, CLOSED });
defineHandlers(WebSocket, ["open", "message", "error", "close"]);
tag(WebSocket);
