// A private Worker, which `../front` calls. It and the test signal each other with rows of the table `marks`.
import { DurableObject, WorkerEntrypoint } from "cloudflare:workers";

async function awaitMark(env, text) {
  const query = env.DATA.prepare("SELECT 1 FROM marks WHERE text = ?").bind(text);
  while (!(await query.first())) await scheduler.wait(50);
}

async function finishLater(env, name) {
  await awaitMark(env, `release ${name}`);
  await env.DATA.prepare("INSERT INTO marks VALUES (?)").bind(`finished ${name}`).run();
}

export class Stock extends WorkerEntrypoint {
  fetch() {
    return new Response("stock");
  }

  add(left, right) {
    return left + right;
  }

  fail() {
    throw new RangeError("out of stock");
  }

  later() {
    this.ctx.waitUntil(finishLater(this.env, "rpc"));
    return "started";
  }
}

/** Calls services from inside an object. */
export class Clerk extends DurableObject {
  fetch() {
    const [client, socket] = Object.values(new WebSocketPair());
    this.ctx.acceptWebSocket(socket);
    return new Response(null, { status: 101, webSocket: client });
  }

  async webSocketMessage(socket, message) {
    socket.send(`${await this.count(Number(message))}`);
  }

  async count(amount) {
    const total = await this.env.STOCK.add((await this.ctx.storage.get("total")) ?? 0, amount);
    await this.ctx.storage.put("total", total);
    return total;
  }

  async guarded() {
    return (await this.env.GUARDED.fetch("http://guarded/")).text();
  }
}

const routes = {
  async describe(request) {
    const { method, url, headers } = request;
    const description = { method, url, color: headers.get("x-color"), body: await request.text() };
    return Response.json(description, { status: 201, headers: { "x-from": "back" } });
  },

  echo: (request) => new Response(request.body),

  stream(_request, env) {
    const encoder = new TextEncoder();
    const body = new ReadableStream({
      start: (controller) => controller.enqueue(encoder.encode("a")),
      async pull(controller) {
        await awaitMark(env, "release stream");
        controller.enqueue(encoder.encode("b"));
        controller.close();
      },
    });
    return new Response(body);
  },

  later(_request, env, ctx) {
    ctx.waitUntil(finishLater(env, "fetch"));
    return new Response("started");
  },

  socket() {
    const [client, socket] = Object.values(new WebSocketPair());
    socket.accept();
    socket.addEventListener("message", ({ data }) => socket.send(`back got ${data}`));
    return new Response(null, { status: 101, webSocket: client });
  },

  guarded: (_request, env) => env.GUARDED.fetch("http://guarded/"),

  "clerk-socket": (request, env) => env.CLERK.getByName("clerk").fetch(request),

  async clerk(_request, env) {
    const clerk = env.CLERK.getByName("clerk");
    return Response.json({ total: await clerk.count(1), guarded: await clerk.guarded() });
  },
};

export default class extends WorkerEntrypoint {
  fetch(request) {
    const route = routes[new URL(request.url).pathname.slice(1)];
    return route ? route(request, this.env, this.ctx) : new Response("back");
  }

  greet(name) {
    return `hello, ${name}`;
  }
}
