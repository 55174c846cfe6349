// Hands a job to the way to run code that it names.
import { DurableObject, WorkerEntrypoint } from "cloudflare:workers";
import { invoke, workflows } from "orama";
import { cachedPage, report, work } from "./work.js";

function watch(job, { signal }, ctx) {
  signal.addEventListener("abort", () => ctx.waitUntil(report(job, "left")));
}

export class Pages extends WorkerEntrypoint {
  page(job) {
    return cachedPage(job, "of-service");
  }
}

export class Room extends DurableObject {
  async fetch(request) {
    if (request.headers.has("upgrade")) {
      const [client, server] = Object.values(new WebSocketPair());
      this.ctx.acceptWebSocket(server);
      return new Response(null, { status: 101, webSocket: client });
    }
    const job = await request.json();
    watch(job, request, this.ctx);
    const run = () => work(job, this.env);
    return new Response(await (job.blocks ? this.ctx.blockConcurrencyWhile(run) : run()));
  }

  webSocketMessage(_socket, data) {
    return work((this.job = JSON.parse(data)), this.env);
  }

  webSocketClose() {
    return this.job && report(this.job, "left");
  }

  async schedule(job) {
    await this.ctx.storage.put("job", job);
    await this.ctx.storage.setAlarm(Date.now());
  }

  async alarm({ retryCount }) {
    const job = await this.ctx.storage.get("job");
    await (retryCount === 0 ? work(job, this.env) : report(job, `retry=${retryCount}`));
  }
}

function serveSocket(env, ctx) {
  const [client, server] = Object.values(new WebSocketPair());
  let job;
  server.accept();
  server.addEventListener("message", async ({ data }) => {
    try {
      await work((job = JSON.parse(data)), env);
    } finally {
      // The invocation has its record when the socket has closed.
      setTimeout(() => server.close(), 0);
    }
  });
  server.addEventListener("close", () => job && ctx.waitUntil(report(job, "left")));
  return new Response(null, { status: 101, webSocket: client });
}

export default {
  async fetch(request, env, ctx) {
    if (request.url.includes("/SocketPair")) return serveSocket(env, ctx);
    if (request.url.includes("/ObjectMessage")) return env.ROOM.get(env.ROOM.newUniqueId()).fetch(request);
    const { kind, ...job } = await request.json();
    const passedOn = new Request("http://app/", { method: "POST", body: JSON.stringify(job) });
    const room = () => env.ROOM.getByName(job.room ?? job.id);
    switch (kind) {
      case "NestedCall":
        return new Response(await invoke("app", job, "text"));
      case "ServiceCall":
        return env.SELF.fetch(passedOn, { signal: request.signal });
      case "ObjectCall": {
        const throughService = { method: "POST", body: JSON.stringify({ ...job, kind, isAwaited: true }) };
        const response =
          job.isAwaited === false
            ? env.SELF.fetch("http://app/", throughService)
            : room().fetch(passedOn, { signal: request.signal });
        return job.isAwaited === false ? new Response(await work({ ...job, id: job.gate, action: "wait" })) : response;
      }
      case "Alarm":
        return new Response(await room().schedule(job));
      case "WorkflowStep":
        await workflows.start("app", job);
        return new Response();
      case "QueueBatch":
        await env.JOBS.send(job);
        return new Response();
      case "StreamedResponse": {
        watch(job, request, ctx);
        const start = (controller) => work(job, env).then(() => controller.close());
        return new Response(new ReadableStream({ start }));
      }
      default:
        watch(job, request, ctx);
        return new Response(await work(job, env));
    }
  },
  frame: (_socket, data) => work(JSON.parse(data)),
  queue: (batch, env) => work(batch.messages[0].body, env),
  workflow: (job, step, env) => step.do("work", { retries: 0 }, () => work(job, env)),
};
