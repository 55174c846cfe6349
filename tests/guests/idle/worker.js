// Event streams that say "open", and later send each message behind their client's id.
import { DurableObject } from "cloudflare:workers";

const headers = { "content-type": "text/event-stream" };
const event = (text) => new TextEncoder().encode(`data: ${text}\n\n`);

function eventStream(subscribe) {
  let unsubscribe;
  const start = (controller) => {
    controller.enqueue(event("open"));
    unsubscribe = subscribe((text) => controller.enqueue(event(text)));
  };
  return new Response(new ReadableStream({ start, cancel: () => unsubscribe() }), { headers });
}

export class Room extends DurableObject {
  listeners = new Map();

  fetch(request) {
    return eventStream((send) => {
      this.listeners.set(send, new URL(request.url).searchParams.get("id"));
      return () => void this.listeners.delete(send);
    });
  }

  say() {
    for (const [send, id] of this.listeners) send(`${id} hello`);
  }
}

export default {
  async fetch(request, env) {
    const { kind, id, every, upstream } = Object.fromEntries(new URL(request.url).searchParams);
    const room = () => env.ROOM.get(env.ROOM.idFromName("room"));
    if (kind === "timer")
      return eventStream((send) => {
        const timer = setInterval(() => send(`${id} hello`), Number(every));
        return () => clearInterval(timer);
      });
    if (kind === "fetch") return fetch(`${upstream}/${id}`);
    if (kind === "object") return room().fetch(request);
    if (kind === "socket") {
      const [client, server] = Object.values(new WebSocketPair());
      server.accept();
      server.addEventListener("message", ({ data }) => server.send(`${id} ${data}`));
      return new Response(null, { status: 101, webSocket: client });
    }
    if (kind === "say") await room().say();
    return new Response("home");
  },
};
