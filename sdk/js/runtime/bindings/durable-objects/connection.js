// The calls of one stub. A stub is broken once its object has been reset, and then fails every call.
import { host } from "orama:native";
import { decode } from "../../bytes.js";
import { CALL_FAILURE } from "../../frames.js";
import { Operation } from "../../operations.js";
import { afterWrites } from "../../sql-queue.js";
import { chainField } from "./call-chain.js";
import { errorOf, readMessage } from "./messages.js";

/** A reply is the id of the object's instance, whether it was reset, and then a message. */
const [RESET_OFFSET, MESSAGE_OFFSET] = [8, 9];
const LABEL_MAX = 64;

export class Connection {
  #target;
  /** @type {Uint8Array | undefined} The id of the instance that replied last. */
  #instance;
  /** @type {{ error: unknown } | undefined} */
  #broken;

  /**
   * @param {string} target The fields of the request that name the object or service, as JSON without braces.
   * @param {boolean} [takesJson] Whether arguments are converted to JSON, for Go and Rust.
   */
  constructor(target, takesJson = false) {
    this.#target = target;
    this.takesJson = takesJson;
  }

  /**
   * The host delivers calls in the order of their start, so callers must not await anything before this.
   * @param {string} label
   * @param {string | Uint8Array} message
   * @param {boolean} hasBody
   * @param {boolean} [isUpgrade] Whether the reply may have a WebSocket.
   */
  start(label, message, hasBody, isUpgrade = false) {
    if (this.#broken) throw this.#broken.error;
    const instance = this.#instance ? `,"instance":"${this.#instance.toHex()}"` : "";
    const name = JSON.stringify(label.slice(0, LABEL_MAX).toWellFormed());
    afterWrites();
    return new Operation(
      this.startCall(
        `{${this.#target},"label":${name},"body":${hasBody},"upgrade":${isUpgrade}${instance}${chainField()}}`,
        message,
      ),
    );
  }

  /** Returns the call's descriptor. @param {string} request @param {string | Uint8Array} message */
  startCall(request, message) {
    return host.durable_call_start(request, message);
  }

  /**
   * Returns the data of a call's frame, or throws if it is a failure.
   * @param {import("../../operations.js").Frame} frame
   */
  dataOf({ kind, data }) {
    if (kind !== CALL_FAILURE) return data;
    const { message, retryable, overloaded, reset } = JSON.parse(decode(data));
    const error = Object.assign(new Error(message), retryable && { retryable }, overloaded && { overloaded });
    throw reset ? this.#break(error) : error;
  }

  /**
   * Returns the message in a call's first frame, or throws what the object has thrown.
   * @param {import("../../operations.js").Frame | undefined} frame
   */
  replyOf(frame) {
    if (!frame) throw new Error("the call to the Durable Object ended without a reply, so its outcome is unknown");
    const data = this.dataOf(frame);
    this.#instance = data.slice(0, RESET_OFFSET);
    const message = readMessage(data, MESSAGE_OFFSET);
    if (message.head.type !== "error") return message;
    const error = errorOf(message);
    throw data[RESET_OFFSET] ? this.#break(error) : Object.assign(error, { remote: true });
  }

  /** @param {object} error */
  #break(error) {
    this.#broken ??= { error };
    return Object.assign(error, { durableObjectReset: true });
  }
}
