// WebSockets that a script serves: installs their globals, and the hooks of `Response`, `fetch` and the HTTP handler.
import { host } from "orama:native";
import { withReason } from "../../platform.js";
import { tag } from "../../bytes.js";
import { setWebSockets } from "../../response.js";
import { WebSocket } from "../../websocket.js";
import { deserializeAttachment, serializeAttachment } from "./attachments.js";
import { forgetEnds } from "./end.js";
import { WebSocketRequestResponsePair } from "./hibernation.js";
import { fetchSocket } from "./outbound.js";
import { WebSocketPair, endToPassOn } from "./socket.js";

/** @param {object} target @param {object} members */
function define(target, members) {
  for (const [name, value] of Object.entries(members))
    Object.defineProperty(target, name, { value, writable: true, configurable: true });
}

/** The ends of pairs override it. */
function accept() {
  throw new TypeError("Websockets obtained from the 'new WebSocket()' constructor cannot call accept");
}

tag(WebSocketPair, WebSocketRequestResponsePair);
define(globalThis, { WebSocketPair, WebSocketRequestResponsePair });
// Libraries override the attachment methods on a socket, and then call those of the prototype.
define(WebSocket.prototype, { accept, serializeAttachment, deserializeAttachment });
for (const target of [WebSocket, WebSocket.prototype])
  Object.assign(target, {
    READY_STATE_CONNECTING: 0,
    READY_STATE_OPEN: 1,
    READY_STATE_CLOSING: 2,
    READY_STATE_CLOSED: 3,
  });

setWebSockets({
  check(socket, status, body) {
    if (!socket)
      throw new RangeError("Responses may only be constructed with status codes in the range 200 to 599, inclusive.");
    if (!(socket instanceof WebSocket)) {
      throw new TypeError(
        "Incorrect type for the 'webSocket' field on 'InitializerDict': the provided value is not of type 'WebSocket'.",
      );
    }
    if (Math.trunc(status) !== 101) throw new RangeError("Responses with a WebSocket must have status code 101.");
    if (body && body.byteLength !== 0)
      throw new TypeError("Response with null body status (101, 204, 205, or 304) cannot have a body.");
  },

  respond(socket, headers, request) {
    const end = endToPassOn(socket, request);
    const { peer } = end;
    if (!host.websocket_respond(end.handle, headers)) throw withReason("the Response cannot be sent");
    end.passedOn();
    return peer?.whenReleased();
  },

  fetch: fetchSocket,
  forget: forgetEnds,
});
