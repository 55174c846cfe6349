// The probe with the ways to run code that only a Worker has.
import { DurableObject, WorkerEntrypoint } from "cloudflare:workers";
import probe, { commands, OUTPUT, report } from "./probe.js";

export class Methods extends WorkerEntrypoint {
  async echo(text) {
    await report("method", text, undefined, { props: this.ctx.props });
    return text;
  }
}

export class Room extends DurableObject {
  async echo(text) {
    await report("object-call", text, undefined, { name: this.ctx.id.name });
    return text;
  }

  wake() {
    return this.ctx.storage.setAlarm(Date.now());
  }

  async fetch(request) {
    await report("object-fetch", "", request);
    if (!request.headers.has("Upgrade")) return new Response("the body", { status: 201 });
    const [client, server] = Object.values(new WebSocketPair());
    this.ctx.acceptWebSocket(server);
    return new Response(null, { status: 101, webSocket: client });
  }

  async webSocketMessage(socket, data) {
    await report("object-message", data);
    socket.send(OUTPUT);
  }

  webSocketClose(_socket, code, reason, wasClean) {
    return report("object-close", reason, undefined, { code, wasClean });
  }

  alarm({ retryCount }) {
    return report("alarm", "", undefined, { retries: retryCount });
  }
}

const room = (env) => env.ROOM.getByName("lobby");

Object.assign(commands, {
  "call-object": async (_request, env) => new Response(await room(env).echo("é")),
  "set-alarm": (_request, env) => room(env).wake(),
  forward: ({ url, method, headers }, env) => room(env).fetch(url, { method, headers }),
  async enqueue(_request, env) {
    await env.JOBS.send({ text: "é" });
  },
  accept() {
    const [client, server] = Object.values(new WebSocketPair());
    server.accept();
    server.addEventListener("message", async ({ data }) => {
      await report("pair-message", data);
      server.send(OUTPUT);
    });
    return new Response(null, { status: 101, webSocket: client });
  },
});

export default {
  ...probe,
  queue({ queue, messages }) {
    const seen = messages.map(({ id, timestamp, body, attempts }) => ({ id, timestamp, body, attempts }));
    return report("batch", "", undefined, { queue, messages: seen });
  },
};
