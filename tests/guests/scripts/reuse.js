// For tests/functions/scripts/reuse.rs. Each route returns how many invocations its instance has served.
import { AsyncLocalStorage } from "node:async_hooks";
import { caller, db, fail, invoke, requestId } from "orama";

const storage = new AsyncLocalStorage();
const keyAtTopLevel = process.env.KEY ?? null;
const leaked = [];
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
let served = 0;
let cached;

const routes = {
  count() {},
  async identity(request) {
    const inherited = storage.getStore() ?? this.user ?? null;
    const user = (this.user = caller().subject);
    storage.enterWith(user);
    const body = await request.text();
    console.log(`${user} ${body}`);
    if (served % 3 === 0) await sleep(1);
    this.ctx.waitUntil(Promise.resolve().then(() => console.log(`${caller().subject} ${requestId()}`)));
    if (body.endsWith("7")) fail(404, `${user} ${body}`);
    return [inherited, storage.getStore(), caller().subject, request.headers.get("x-user"), body, requestId()];
  },
  async io() {
    await Promise.all([db.query("SELECT 1"), db.query("SELECT 2"), invoke("echo", 1)]);
    await (await fetch(this.env.UPSTREAM, { signal: AbortSignal.timeout(60_000) })).text();
  },
  stream: () => new Response(new Blob(["a", "b"]).stream().pipeThrough(new TransformStream())),
  background() {
    this.ctx.waitUntil(fetch(this.env.GATE).then((response) => response.text()));
  },
  key: () => keyAtTopLevel,
  leak: () => void leaked.push(new Uint8Array(1 << 20).fill(1)),
  missing: () => fail(404, "no such item"),
  throws() {
    throw new Error("boom");
  },
  async uncaught() {
    Promise.reject(new Error("nobody handles this"));
    await sleep(1);
  },
  timer: () => void setTimeout(() => console.log("too late"), 60_000),
  unfinished() {
    fetch(this.env.GATE);
  },
  async waits() {
    await fetch(this.env.GATE);
  },
  computes() {
    for (;;);
  },
  remember() {
    cached = new Promise(() => {});
  },
  recall: () => cached,
};

/** `self` has the invocation's `env` and `ctx`. */
async function serve(self, request) {
  served++;
  const value = await routes[new URL(request.url).pathname.slice(1) || "count"].call(self, request);
  return value instanceof Response ? value : Response.json({ served, value });
}

export default { fetch: (request, env, ctx) => serve({ env, ctx }, request) };
