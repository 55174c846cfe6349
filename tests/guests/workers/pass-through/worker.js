// Passes bodies on, in the ways that cases.mjs checks.
const encode = (text) => new TextEncoder().encode(text);
const large = () => new Uint8Array(12 << 20).fill(97);
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

async function count(body) {
  let bytes = 0;
  for await (const chunk of body) bytes += chunk.length;
  return bytes;
}

/** A response that begins with `first`, and ends with the result of `work`. */
function withProgress(first, work) {
  async function start(controller) {
    controller.enqueue(encode(first));
    await sleep(200);
    controller.enqueue(encode(await work()));
    controller.close();
  }
  return new Response(new ReadableStream({ start: (it) => void start(it).catch((error) => it.error(error)) }));
}

const routes = {
  relay: (request, target) => fetch(target, request),
  async copy(request, target) {
    const response = await fetch(new Request(target, request));
    return new Response(response.body, response);
  },
  read: async (request, target) => new Response(await (await fetch(target, request)).text()),
  readService: async (request, target, env) =>
    new Response(await (await env.SELF.fetch(`http://relay/relay?${target}`, request)).text()),
  bytes: () => new Response(large()),
  text: () => new Response("a".repeat(12 << 20)),
  blob: () => new Response(new Blob([large()]).stream()),
  count: async (request) => Response.json(await count(request.body)),
  buffer: async (request) => Response.json((await request.text()).length),
  object: (request, route, env) => env.STORE.get(env.STORE.newUniqueId()).fetch(`http://relay/${route}`, request),
  service: (request, route, env) => env.SELF.fetch(`http://relay/${route}`, request),
  progress: (request, padding) => withProgress(" ".repeat(padding), () => count(request.body)),
  store: (request, _, env) => withProgress(" ", async () => (await env.BUCKET.put("file", request.body)).size),
  abort: () => withProgress(" ", () => Promise.reject(new Error("on purpose"))),
  // Tells the origin how the upload has ended.
  async watch(request, target, _, ctx) {
    const told = count(request.body)
      .then(String, () => "failed")
      .then((end) => fetch(`${target}/${end}`));
    ctx.waitUntil(told);
    await (await fetch(`${target}/reading`)).text();
    return told;
  },
};

function route(request, env, ctx) {
  const { pathname, search } = new URL(request.url);
  return routes[pathname.slice(1)](request, search.slice(1), env, ctx);
}

export class Store {
  constructor(ctx) {
    this.fetch = (request) => route(request, undefined, ctx);
  }
}

export default { fetch: route };
