// The Worker of the benchmarks of WebSockets in Durable Objects.
//
//   ?room=NAME          as an upgrade, joins a room that sends each message to all of its sockets
//   ?room=NAME&store    the same, and the room first stores each message of this socket
//   ?room=NAME          without an upgrade, returns the last message that the room has stored
import { DurableObject } from "cloudflare:workers";

export class Room extends DurableObject {
  async fetch(request) {
    if (request.headers.get("Upgrade") !== "websocket") return new Response(await this.ctx.storage.get("last"));
    const [client, server] = Object.values(new WebSocketPair());
    this.ctx.acceptWebSocket(server);
    server.serializeAttachment({ stores: new URL(request.url).searchParams.has("store") });
    return new Response(null, { status: 101, webSocket: client });
  }

  async webSocketMessage(sender, message) {
    if (sender.deserializeAttachment().stores) await this.ctx.storage.put("last", message);
    for (const socket of this.ctx.getWebSockets()) socket.send(message);
  }

  webSocketClose() {
    // A room keeps nothing about its members.
  }
}

export default {
  fetch(request, env) {
    const room = new URL(request.url).searchParams.get("room");
    if (room === null) return new Response("ping");
    return env.ROOMS.get(env.ROOMS.idFromName(room)).fetch(request);
  },
};
