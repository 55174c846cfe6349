// The entrypoints that cases/services.js calls.
import { exports, RpcTarget, WorkerEntrypoint } from "cloudflare:workers";

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const encode = (text) => new TextEncoder().encode(text);

/** Serves the requests of the default entrypoint and of the named ones. */
export async function route(request, env, ctx) {
  const { method, url, headers } = request;
  const { pathname, searchParams } = new URL(url);
  switch (pathname) {
    case "/describe": {
      const body = request.body && (await request.text());
      return Response.json({ method, url, headers: [...headers], body, props: ctx.props });
    }
    case "/teapot": {
      const cookies = ["a=1", "b=2"].map((cookie) => ["set-cookie", cookie]);
      return new Response("short", { status: 418, headers: cookies });
    }
    case "/empty":
      return new Response(null, { status: 204 });
    case "/redirect":
      return Response.redirect("https://service/teapot", 302);
    case "/echo":
      return new Response(request.body);
    case "/throw":
      throw Object.assign(new RangeError("thrown in fetch"), { code: "E1" });
    case "/endless":
      return new Response(new ReadableStream({ pull: (stream) => sleep(5).then(() => stream.enqueue(encode("."))) }));
    case "/broken": {
      const start = (stream) => stream.enqueue(encode("first"));
      const pull = () => sleep(20).then(() => Promise.reject(new Error("broken")));
      return new Response(new ReadableStream({ start, pull }));
    }
    case "/slow":
      return sleep(5000).then(() => new Response("late"));
    case "/background":
      ctx.waitUntil(sleep(200).then(() => env.KV.put(searchParams.get("key"), "done")));
      return new Response("started");
    case "/socket": {
      const [client, server] = Object.values(new WebSocketPair());
      server.accept();
      server.addEventListener("message", ({ data }) => server.send(`echo ${data}`));
      return new Response(null, { status: 101, webSocket: client });
    }
    default:
      return new Response("no such route", { status: 404 });
  }
}

class Nested extends RpcTarget {
  double(number) {
    return 2 * number;
  }
}

export class Named extends WorkerEntrypoint {
  field = 1;
  #calls = 0;

  fetch(request) {
    return route(request, this.env, this.ctx);
  }

  echo(...args) {
    return args;
  }

  count() {
    return ++this.#calls;
  }

  get props() {
    return this.ctx.props;
  }

  get nested() {
    return new Nested();
  }

  async fail(kind) {
    await sleep(1);
    if (kind === "fields")
      throw Object.assign(new Error("with fields"), { name: "HttpError", code: "E1", status: 404 });
    throw new globalThis[kind](`a ${kind}`);
  }

  async descend(left) {
    return left > 0 ? 1 + (await exports.Named.descend(left - 1)) : 0;
  }

  background(key) {
    this.ctx.waitUntil(sleep(200).then(() => this.env.KV.put(key, "done")));
    return "started";
  }
}

export class WithoutFetch extends WorkerEntrypoint {}

export const plain = {
  fetch: route,
  describe: (argument, env, ctx) => [argument, typeof env.KV, ctx.props],
};
