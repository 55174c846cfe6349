// The `WebSocket` of an end, and `WebSocketPair`. The checks and their messages follow workerd.
import { host } from "orama:native";
import { callIn } from "../../async-context.js";
import { Blob, contentOf } from "../../blob.js";
import { bytesOf, decode, encode, isBinary } from "../../bytes.js";
import { socketFlags } from "../../declared.js";
import { CloseEvent, EventTarget, MessageEvent, fire } from "../../events.js";
import { finished, keepRunning, queueTask } from "../../loop.js";
import { inObject } from "../../operations.js";
import { WebSocket } from "../../websocket.js";
import { ACCEPTED, BINARY, CLOSE, End, HELD, HIBERNATABLE, NO_STATUS, PASSED_ON, RELEASED, STALE } from "./end.js";
import { TEXT, closePayload, readClose } from "./end.js";

const [OPEN, CLOSING, CLOSED] = [1, 2, 3];
const RESERVED_CODES = [1004, 1005, 1006, 1015];
const REASON_MAX_BYTES = 123;

/** An object has no end of an invocation, which would drop the ends that its script has neither used nor kept. */
const abandoned = new FinalizationRegistry((/** @type {End} */ end) => end.state === HELD && end.release());

/** @type {(socket: any) => End | undefined} */
export let endOf;

/** Copies the bytes only if their buffer has others. @param {Uint8Array} data */
export const bufferOf = (data) => (data.length === data.buffer.byteLength ? data : data.slice()).buffer;

/** @param {import("../../request.js").Request} request */
export const isUpgrade = (request) => request.headers.get("upgrade")?.toLowerCase() === "websocket";

/** Throws if the script may not send. Returns false if messages are dropped, as the standard demands. @param {End} end */
function canSend({ state }) {
  if (state === HELD) {
    throw new TypeError(
      "You must call one of accept() or state.acceptWebSocket() on this WebSocket before sending messages.",
    );
  }
  if (state === STALE)
    throw new Error("Cannot perform I/O on behalf of a different request: the WebSocket closed with its invocation.");
  return state <= HIBERNATABLE;
}

/** It inherits from `WebSocket.prototype`, but skips that constructor, which connects to a server. */
export class PairedSocket extends EventTarget {
  #end;
  #binaryType = socketFlags?.deliversBlobs ? "blob" : "arraybuffer";

  static {
    endOf = (socket) => (typeof socket === "object" && socket !== null && #end in socket ? socket.#end : undefined);
    Object.setPrototypeOf(PairedSocket.prototype, WebSocket.prototype);
    // Leaves the inherited `constructor`.
    Reflect.deleteProperty(PairedSocket.prototype, "constructor");
  }

  /** @param {End} end */
  constructor(end) {
    super();
    this.#end = end;
    if (end.state === HELD) abandoned.register(this, end);
  }

  /** @param {{ allowHalfOpen?: boolean }} [options] */
  accept(options) {
    const end = this.#end;
    if (end.state === ACCEPTED) return;
    if (end.state === HIBERNATABLE) throw new TypeError("Can't accept() WebSocket after enabling hibernation.");
    if (end.state !== HELD) throw new TypeError("Can't accept() WebSocket that was already used in a response.");
    const isHalfOpen = options?.allowHalfOpen ?? socketFlags?.isHalfOpen;
    // As on Cloudflare, listeners do not inherit the async context of this call.
    end.accept((kind, data) =>
      callIn(undefined, kind === CLOSE ? this.#closed : this.#received, this, [data, kind, isHalfOpen]),
    );
  }

  /** @param {Uint8Array} bytes @param {number} kind */
  #received(bytes, kind) {
    const data = kind === TEXT ? decode(bytes) : this.#binaryType === "blob" ? new Blob([bytes]) : bufferOf(bytes);
    fire(this, new MessageEvent("message", { data }));
  }

  /** @param {Uint8Array} payload @param {number} _kind @param {boolean} isHalfOpen */
  async #closed(payload, _kind, isHalfOpen) {
    const end = this.#end;
    const close = readClose(payload);
    end.hasReceivedClose = true;
    try {
      if (close.wasClean && !isHalfOpen) end.close(payload);
      fire(this, new CloseEvent("close", close));
      if (end.hasSentClose || !close.wasClean) return;
      // The script has the rest of this turn to send its last messages and its own Close.
      keepRunning(end);
      await new Promise(queueTask);
      finished(end);
      if (!end.hasSentClose) end.send(CLOSE, payload);
    } finally {
      end.release();
    }
  }

  /** @param {unknown} data */
  send(data) {
    const end = this.#end;
    if (end.hasSentClose) throw new TypeError("Can't call WebSocket send() after close().");
    if (!canSend(end)) return;
    if (typeof data === "string") end.send(TEXT, data);
    else if (isBinary(data)) end.send(BINARY, bytesOf(data));
    else if (data instanceof Blob) end.send(BINARY, contentOf(data));
    else end.send(TEXT, `${data}`);
  }

  /** @param {number} [code] @param {unknown} [reason] */
  close(code, reason) {
    if (code !== undefined) {
      code |= 0;
      if (code < 1000 || code > 4999 || RESERVED_CODES.includes(code))
        throw new DOMException(`Invalid WebSocket close code: ${code}.`, "InvalidAccessError");
    }
    const text = reason === undefined ? "" : `${reason}`;
    if (encode(text).length > REASON_MAX_BYTES) {
      const message = `WebSocket close reason must not be longer than ${REASON_MAX_BYTES} bytes when UTF-8 encoded.`;
      throw new DOMException(message, "SyntaxError");
    }
    if (reason !== undefined && code === undefined)
      throw new DOMException(
        "If you specify a WebSocket close reason, you must also specify a code.",
        "InvalidAccessError",
      );
    if (this.#end.state !== STALE && canSend(this.#end)) this.#end.close(closePayload(code ?? NO_STATUS, text));
  }

  get readyState() {
    const { state, hasSentClose, hasReceivedClose } = this.#end;
    if (state >= RELEASED || (hasSentClose && hasReceivedClose)) return CLOSED;
    return hasSentClose || hasReceivedClose ? CLOSING : OPEN;
  }

  get url() {
    return null;
  }

  get protocol() {
    return "";
  }

  get binaryType() {
    return this.#binaryType;
  }

  set binaryType(type) {
    if (type === "blob" || type === "arraybuffer") this.#binaryType = type;
  }
}

/** The socket that came with the reply of a call. @param {number} descriptor */
export function takeSocket(descriptor) {
  const handle = host.websocket_take(descriptor);
  if (handle) return new PairedSocket(End.held(handle));
  throw new Error("the response has status 101 but no WebSocket, or this instance holds 1000 WebSockets already");
}

export class WebSocketPair {
  constructor() {
    for (const [index, end] of End.pair().entries()) {
      end.joinsTable = inObject !== undefined;
      Object.defineProperty(this, index, { value: new PairedSocket(end), enumerable: true, configurable: true });
    }
  }

  [Symbol.iterator]() {
    return [this[0], this[1]].values();
  }
}

/**
 * The end of a response's socket, or an error that says why the host cannot take it.
 * @param {unknown} socket
 * @param {import("../../request.js").Request} request
 */
export function endToPassOn(socket, request) {
  const end = endOf(socket);
  if (!isUpgrade(request)) {
    if (end?.state === HELD) end.release();
    throw new TypeError(
      'Worker tried to return a WebSocket in a response to a request which did not contain the header "Upgrade: websocket".',
    );
  }
  if (!end) throw new TypeError("Can't return WebSocket in a Response if it was created with `new WebSocket()`");
  if (end.state === HELD) return end;
  if (end.state >= PASSED_ON) throw new TypeError("Can't return WebSocket that was already used in a response.");
  const method = end.state === HIBERNATABLE ? "acceptWebSocket" : "accept";
  throw new TypeError(`Can't return WebSocket in a Response after calling ${method}().`);
}
