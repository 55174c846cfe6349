// Durable Objects without Wrangler. scripts/lint-js also checks this file against orama.d.ts.
import { DurableObject, durableObjects, type Handlers } from "orama";

export class Counter extends DurableObject {
  async add(amount: number) {
    const count = ((await this.ctx.storage.get<number>("count")) ?? 0) + amount;
    await this.ctx.storage.put("count", count);
    return count;
  }

  fetch() {
    const [client, server] = Object.values(new WebSocketPair());
    this.ctx.acceptWebSocket(server);
    return new Response(null, { status: 101, webSocket: client });
  }

  async webSocketMessage(socket: WebSocket, message: string | ArrayBuffer) {
    socket.send(`${await this.add(Number(message))}`);
  }
}

const counters = durableObjects<Counter>("Counter");

export default {
  async fetch(request) {
    const counter = counters.getByName("a");
    if (request.headers.has("upgrade")) return counter.fetch(request);
    const count: number = await counter.add(1);
    return Response.json(count);
  },
} satisfies Handlers;
