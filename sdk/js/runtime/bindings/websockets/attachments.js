// `serializeAttachment` and `deserializeAttachment`. The host keeps a copy for a hibernatable socket.
import { host } from "orama:native";
import { deserialize, serialize } from "../durable-objects/values.js";
import { HIBERNATABLE } from "./end.js";
import { endOf } from "./socket.js";

const ATTACHMENT_MAX_BYTES = 16384;

/** @type {WeakMap<object, Uint8Array>} By socket. */
export const attachments = new WeakMap();

/** Gives the host the attachment of a socket, if it is hibernatable. @param {object} socket @param {Uint8Array} bytes */
export function storeAttachment(socket, bytes) {
  const end = endOf(socket);
  if (end?.state === HIBERNATABLE && !host.durable_socket_attach(end.id, bytes))
    throw new Error("there is no memory for the attachment of the WebSocket");
  attachments.set(socket, bytes);
}

/** @this {object} @param {unknown} value */
export function serializeAttachment(value) {
  const bytes = serialize(value);
  if (bytes.length > ATTACHMENT_MAX_BYTES) {
    throw new Error(
      `A WebSocket 'attachment' cannot be larger than ${ATTACHMENT_MAX_BYTES} bytes.'attachment' was ${bytes.length} bytes.`,
    );
  }
  storeAttachment(this, bytes);
}

/** @this {object} */
export function deserializeAttachment() {
  const bytes = attachments.get(this);
  return bytes ? deserialize(bytes) : null;
}
