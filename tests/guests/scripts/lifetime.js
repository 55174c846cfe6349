// Routes for the tests of an invocation's lifetime. The test holds each request to `env.GATE` for as long as it likes.
import { env, waitUntil } from "cloudflare:workers";
import { fail, invoke } from "orama";

const gate = (path) => fetch(env.GATE + path);
const sleep = (delay) => new Promise((resolve) => setTimeout(resolve, delay));
const encode = (text) => new TextEncoder().encode(text);

/** Background work that waits at the gate, and then ends as the query says. */
async function background(then) {
  await gate("/background");
  if (then === "reject") throw new Error("background error");
  if (then === "memory") for (const all = []; ; ) all.push(new Uint8Array(1 << 20));
  console.log("background done");
}

const routes = {
  plain: () => new Response("plain"),
  background(_, then) {
    waitUntil(background(then));
    return new Response("early", { status: 201, headers: { "X-Own": "1" } });
  },
  endless() {
    waitUntil(sleep(600_000));
    return new Response("early");
  },
  never() {
    waitUntil(new Promise(() => {}));
    return new Response("early");
  },
  async stray() {
    Promise.reject(new Error("stray error"));
    setTimeout(() => JSON.parse("timer error"));
    await sleep(2);
    return new Response("survived");
  },
  expected() {
    waitUntil(sleep(1).then(() => console.log("background done")));
    return sleep(0).then(() => fail(418, "teapot"));
  },
  async nested() {
    return Response.json(await invoke("callee", {}));
  },
  async timers() {
    const fired = [];
    const delays = Array.from({ length: 3000 }, (_, at) => ((at * 7919) % 20) + 1);
    const ids = delays.map((delay, at) => setTimeout(() => fired.push(delay * 10_000 + at), delay));
    for (let at = 0; at < ids.length; at += 3) clearTimeout(ids[at]);
    setImmediate(() => fired.push(0));
    clearImmediate(setImmediate(() => fired.push(-1)));
    await sleep(21);
    return Response.json([fired.length, fired[0], fired.every((key, at) => at === 0 || fired[at - 1] < key)]);
  },
  async waiting(request) {
    const aborted = new Promise((resolve) => new Request(request).signal.addEventListener("abort", resolve));
    waitUntil(aborted.then(() => background()).then(() => console.log("left early")));
    await gate("/upstream");
    return new Response("too late");
  },
  async proxy(request) {
    request.signal.addEventListener("abort", () => console.log("aborted", request.signal.reason.name));
    const reader = (await gate("/upstream")).body.getReader();
    const body = new ReadableStream({
      async pull(controller) {
        const { done, value } = await reader.read();
        if (done) controller.close();
        else controller.enqueue(value);
      },
      cancel: () => background(),
    });
    return new Response(body);
  },
  /** Streams until a timer sees that the client has stopped it, and tells the gate how many chunks that were. */
  flood() {
    let [chunks, seen, isStalled] = [0, -1, false];
    const timer = setInterval(() => {
      isStalled = chunks === seen;
      seen = chunks;
      if (!isStalled) return;
      clearInterval(timer);
      waitUntil(gate(`/stalled/${chunks}`));
    }, 200);
    const pull = (controller) =>
      isStalled ? controller.close() : controller.enqueue(encode(`${chunks++ % 10}`.repeat(100_000)));
    return new Response(new ReadableStream({ pull }));
  },
};

export default {
  fetch(request) {
    const url = new URL(request.url);
    return routes[url.pathname.slice(1)](request, url.search.slice(1));
  },
};
