// Service bindings to the Worker itself, named entrypoints and `ctx.exports`.
import { exports } from "cloudflare:workers";
import { cloneableValues, describe, fresh, remote } from "../durable-objects.js";
import { route, sleep } from "../entrypoints.js";
import { chunked, errorClass, fingerprint, outcomes, pattern } from "../helpers.js";

export { route };

const json = (response) => response.then((it) => it.json());
const thrown = (promise) =>
  promise.catch((error) => [error.name, error.message, error.code, error.status, error.remote]);
const fromObject = remote(async ({ ctx, env }) => [
  Object.keys(ctx.exports).sort(),
  await ctx.exports.Named({ props: { from: "object" } }).props,
  await (await env.SELF.fetch("https://service/teapot")).text(),
]);

/** Waits until background work has written the key. */
async function written(KV, key) {
  for (let tries = 0; tries < 200 && !(await KV.get(key)); tries++) await sleep(50);
  return KV.get(key);
}

export default {
  requests({ SELF, NAMED, PLAIN_OBJECT }) {
    const post = { method: "POST", body: "text", headers: { "x-custom": "1", "x-forwarded-proto": "https" } };
    return outcomes([
      () => json(SELF.fetch("https://example.com:8443/describe?a=1&b=%20#fragment")),
      () => json(SELF.fetch(new Request("http://service/describe", post))),
      () => json(NAMED.fetch("https://service/describe", { method: "PUT", body: chunked(pattern(3, 97), 1) })),
      () => json(PLAIN_OBJECT.fetch("https://service/describe")),
      () => errorClass(() => SELF.fetch("/describe")),
    ]);
  },

  responses({ SELF }) {
    const requests = [["teapot"], ["empty"], ["redirect"], ["redirect", { redirect: "manual" }]];
    return outcomes([...requests, ["teapot", { method: "HEAD" }]], async ([path, init]) => {
      const response = await SELF.fetch(`https://service/${path}`, init);
      const { status, url, redirected, headers } = response;
      return [status, url, redirected, headers.getSetCookie(), headers.get("location"), await response.text()];
    });
  },

  "large bodies"({ NAMED }) {
    const bytes = pattern(3_000_000);
    return outcomes([bytes, chunked(bytes, 50_000)], async (body) =>
      fingerprint((await NAMED.fetch("https://service/echo", { method: "POST", body })).body),
    );
  },

  async "both bodies stream at once"({ SELF }) {
    const { readable, writable } = new TransformStream();
    const writer = writable.getWriter();
    const response = await SELF.fetch("https://service/echo", { method: "POST", body: readable });
    const reader = response.body.getReader();
    const echoes = [];
    for (const byte of [1, 2, 3]) {
      writer.write(Uint8Array.of(byte));
      echoes.push([...(await reader.read()).value]);
    }
    writer.close();
    return [echoes, (await reader.read()).done];
  },

  async "open streams do not block calls"({ SELF, NAMED }) {
    const responses = await Promise.all([1, 2, 3].map(() => SELF.fetch("https://service/endless")));
    const result = await NAMED.echo(1);
    for (const response of responses) await response.body.cancel();
    return result;
  },

  "failures of fetch"({ SELF }, ctx) {
    return outcomes([
      () => thrown(SELF.fetch("https://service/throw")),
      () => thrown(ctx.exports.WithoutFetch.fetch("https://service/")),
      () => errorClass(async () => (await SELF.fetch("https://service/broken")).text()).then((it) => it !== "first"),
      () => errorClass(() => SELF.fetch("https://service/slow", { signal: AbortSignal.timeout(20) })),
    ]);
  },

  async "a socket"({ SELF }) {
    const { status, webSocket } = await SELF.fetch("https://service/socket", { headers: { upgrade: "websocket" } });
    webSocket.accept();
    const reply = new Promise((resolve) => webSocket.addEventListener("message", ({ data }) => resolve(data)));
    webSocket.send("hello");
    const result = [status, await reply];
    webSocket.close(1000);
    return result;
  },

  async values({ NAMED }) {
    const echoed = await outcomes(Object.values(cloneableValues()), async (value) => describe(await NAMED.echo(value)));
    return [...echoed, await fingerprint((await NAMED.echo(pattern(12_000_000)))[0].buffer)];
  },

  members({ SELF, NAMED, PLAIN_OBJECT }) {
    return outcomes([
      async () => [await NAMED.count(), await NAMED.count()],
      () => NAMED.props,
      () => NAMED.nested.double(2),
      () => NAMED.field,
      () => NAMED.env,
      () => NAMED.ctx.props,
      () => NAMED.absent(),
      () => SELF.absent(),
      () => NAMED.descend(3),
      () => Promise.all([1, 2, 3, 4].map((number) => NAMED.echo(number))),
      () => PLAIN_OBJECT.describe(1),
      () => PLAIN_OBJECT.describe(1, 2),
      () => [`${NAMED}`, NAMED.constructor.name, typeof NAMED.then, Object.keys(NAMED)],
    ]);
  },

  errors: ({ NAMED }) => outcomes(["TypeError", "RangeError", "fields"], (kind) => thrown(NAMED.fail(kind))),

  exports(_, ctx) {
    const { Named, Probe } = ctx.exports;
    return outcomes([
      () => [Object.keys(ctx.exports).sort(), Object.keys(exports).sort(), ctx.props],
      () => [typeof Named, typeof Named({}), typeof Probe.idFromName],
      () => Named.props,
      () => Named.echo(1),
      () => Named({ props: { a: [1] } }).props,
      async () => describe(await Named({ props: { set: new Set([1n]) } }).props),
      () => errorClass(() => Named({ props: 1 })),
      () => json(ctx.exports.default({ props: { b: 2 } }).fetch("https://service/describe")),
      () => json(exports.default.fetch("https://service/describe")),
    ]);
  },

  "calls from an object": (env) => fromObject(fresh(env)),

  async "background work outlives the response"({ SELF, NAMED, KV }) {
    const response = await SELF.fetch("https://service/background?key=after-fetch");
    const started = [await response.text(), await NAMED.background("after-rpc")];
    return [started, await written(KV, "after-fetch"), await written(KV, "after-rpc")];
  },
};
