// The Worker of the benchmarks of WebSockets in Durable Objects.
// An upgrade with ?room=NAME joins a room that sends each message to all of its sockets.
import { DurableObject } from "cloudflare:workers";

export class Room extends DurableObject {
  fetch() {
    const [client, server] = Object.values(new WebSocketPair());
    this.ctx.acceptWebSocket(server);
    return new Response(null, { status: 101, webSocket: client });
  }

  webSocketMessage(_sender, message) {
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
