// The state of one end of a socket pair, and the host functions that use it.
//
// The script's `WebSocket` refers to its end, but an end that is not accepted does not refer back. So the engine frees
// a socket that the script has abandoned at once, and its handle can be released.
import { host } from "orama:native";
import { concat, decode, encode } from "../../bytes.js";
import { BINARY, CLOSE, TEXT } from "../../frames.js";
import { Operation } from "../../operations.js";

export { BINARY, CLOSE, TEXT };
/** The close codes for a Close frame without a code, and for no Close frame. */
export const [NO_STATUS, ABNORMAL] = [1005, 1006];
/** The states of an end. It is stale if an earlier invocation of a reused instance has left it open. */
export const [HELD, ACCEPTED, HIBERNATABLE, PASSED_ON, RELEASED, STALE] = [0, 1, 2, 3, 4, 5];
/** The failures of a send. */
const [INVALID, TOO_LARGE] = [1, 2];

/** @typedef {(kind: number, data: Uint8Array) => unknown} Receiver */

/** @type {Set<End>} The ends that have a handle. */
const withHandles = new Set();
/** @type {Map<number, End>} The ends in an object's table of sockets that this instance has seen, by id. */
export const inTable = new Map();

/** @param {number} code @param {string} reason */
export const closePayload = (code, reason) =>
  code === NO_STATUS ? new Uint8Array() : concat([Uint8Array.of(code >> 8, code), encode(reason)]);

/** @param {Uint8Array} payload */
export function readClose(payload) {
  const code = payload.length > 0 ? payload[0] * 256 + payload[1] : NO_STATUS;
  if (code !== ABNORMAL) return { code, reason: decode(payload.subarray(2)), wasClean: true };
  return { code, reason: "WebSocket disconnected without sending Close frame.", wasClean: false };
}

export class End {
  state = HELD;
  /** The host's number for the end: a handle, or else an id in the object's table. */
  handle = 0;
  id = 0;
  /** Whether `accept` moves it into the object's table, so that its messages are events of the object. */
  joinsTable = false;
  hasSentClose = false;
  hasReceivedClose = false;
  /** @type {End | undefined} The other end, if this instance has created the pair. */
  peer;
  /** @type {Receiver | undefined} Set by `accept`. */
  receive;
  /** @type {Operation | undefined} */
  #operation;
  /** @type {(() => void) | undefined} */
  onSentClose;
  /** @type {(() => void) | undefined} */
  #onReleased;

  /** @param {number} handle */
  static held(handle) {
    const end = new End();
    end.handle = handle;
    withHandles.add(end);
    return end;
  }

  static pair() {
    const handle = host.websocket_pair();
    if (!handle) throw new RangeError("too many WebSockets: an instance can hold 1000, besides those of an object");
    const first = End.held(handle);
    const second = End.held(handle + 1);
    first.peer = second;
    second.peer = first;
    return [first, second];
  }

  /** @param {Receiver} receive Gets each message in a turn of its own. The last is a Close. */
  accept(receive) {
    if (this.joinsTable) this.moveToTable(false, []);
    else this.#operation = new Operation(host.websocket_accept_start(this.handle));
    this.state = ACCEPTED;
    this.receive = receive;
    if (this.#operation) this.#read(this.#operation);
  }

  /** @param {Operation} operation */
  async #read(operation) {
    const lost = () => undefined;
    for (;;) {
      const { kind, data } = (await operation.next().catch(lost)) ?? { kind: CLOSE, data: closePayload(ABNORMAL, "") };
      this.receive?.(kind, data);
      if (kind === CLOSE) return;
    }
  }

  /** @param {boolean} hibernates @param {string[]} tags */
  moveToTable(hibernates, tags) {
    this.id = host.durable_socket_accept(this.handle, hibernates, JSON.stringify(tags));
    if (!this.id) throw new Error("the Durable Object has 32768 WebSockets, or its node has no memory for another");
    this.#forgetHandle();
    inTable.set(this.id, this);
  }

  /**
   * @param {number} kind
   * @param {string | Uint8Array} data
   * @returns {void}
   */
  send(kind, data) {
    const failure = this.id
      ? host.durable_socket_send(this.id, kind, data)
      : host.websocket_pair_send(this.handle, kind, data);
    if (!failure) return;
    if (failure === TOO_LARGE) throw new RangeError("a WebSocket message cannot exceed 32 MiB");
    if (failure !== INVALID) throw new RangeError("there is no memory for the message, so the WebSocket was closed");
    if (typeof data !== "string" || data.isWellFormed()) throw new TypeError("the WebSocket message is not valid");
    this.send(kind, data.toWellFormed());
  }

  /** Sends a Close, unless it is too late for one. @param {Uint8Array} payload */
  close(payload) {
    if (this.hasSentClose || this.state > HIBERNATABLE) return;
    this.hasSentClose = true;
    this.send(CLOSE, payload);
    this.onSentClose?.();
  }

  /** Records that the host has taken the end for a response. */
  passedOn() {
    this.#forgetHandle();
    this.state = PASSED_ON;
    this.peer = undefined;
  }

  /** Drops the end. Its queued messages are still sent. */
  release() {
    if (this.state > HIBERNATABLE) return;
    this.#operation?.cancel();
    if (this.handle) host.websocket_release(this.handle);
    this.#forgetHandle();
    inTable.delete(this.id);
    this.state = RELEASED;
    this.peer = this.receive = undefined;
    this.#onReleased?.();
  }

  /** @returns {Promise<void> | undefined} */
  whenReleased() {
    if (this.state <= HIBERNATABLE) return new Promise((resolve) => (this.#onReleased = resolve));
  }

  #forgetHandle() {
    withHandles.delete(this);
    this.handle = 0;
  }
}

/** The host has dropped the ends of the previous invocation, but the script may still have their sockets. */
export function forgetEnds() {
  for (const end of withHandles) {
    end.state = STALE;
    end.peer = end.receive = undefined;
  }
  withHandles.clear();
}
