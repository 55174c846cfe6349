// Ids, stubs, RPC and `fetch` of Durable Objects.
import { cloneableValues, describe, fresh, remote, sleep } from "../durable-objects.js";
import { errorClass, fingerprint, outcome, outcomes, pattern } from "../helpers.js";

const identity = remote(({ ctx }) => [`${ctx.id}`, ctx.id.name]);
const append = remote(({ log }, item) => log.push(item));
const fail = remote((_, kind) => {
  if (kind === "fields") throw Object.assign(new Error("with fields"), { name: "HttpError", code: "E1", status: 404 });
  throw new globalThis[kind](`a ${kind}`);
});
const pingPong = remote(({ ctx, env }, other, left) =>
  left > 0 ? pingPong(env.PROBE.getByName(other), ctx.id.name, left - 1).then((count) => count + 1) : 0,
);

const serve = remote((object) => {
  const routes = {
    async "/describe"(request) {
      const { method, url, headers } = request;
      const body = request.body && (await request.text());
      return Response.json({ method, url, body, type: headers.get("content-type"), custom: headers.get("x-custom") });
    },
    "/teapot": () =>
      new Response("short", {
        status: 418,
        statusText: "Teapot",
        headers: [
          ["set-cookie", "a=1"],
          ["set-cookie", "b=2"],
        ],
      }),
    "/empty": () => new Response(null, { status: 204 }),
    "/redirect": () => Response.redirect("https://object/teapot", 302),
    "/echo": (request) => new Response(request.body),
    "/throw": () => Promise.reject(new RangeError("thrown in fetch")),
    "/nothing": () => "not a response",
    "/log": async (request) => Response.json(object.log.push(new URL(request.url).search)),
    "/stream"() {
      const { readable, writable } = new TransformStream();
      object.writer = writable.getWriter();
      return new Response(readable);
    },
  };
  object.onFetch = (request) => routes[new URL(request.url).pathname](request);
});
const push = remote(({ writer }, text) => void writer.write(new TextEncoder().encode(text)));
const end = remote(({ writer }, isBroken) => void (isBroken ? writer.abort(new Error("broken")) : writer.close()));

async function server(env) {
  const stub = fresh(env);
  await serve(stub);
  return stub;
}

export default {
  ids({ PROBE, PLAIN }) {
    const named = PROBE.idFromName("a");
    const unique = PROBE.newUniqueId();
    return outcomes([
      () => [/^[0-9a-f]{64}$/.test(named), /^[0-9a-f]{64}$/.test(unique), named.name, unique.name ?? "none"],
      () => [named.equals(PROBE.idFromName("a")), named.equals(PROBE.idFromName("b")), named.equals(unique)],
      () => [`${named}` === `${PLAIN.idFromName("a")}`, `${unique}` === `${PROBE.newUniqueId()}`],
      () => [PROBE.idFromString(`${named}`).equals(named), PROBE.idFromString(`${named}`).name ?? "none"],
      () => PROBE.idFromString(`${unique}`.toUpperCase()).equals(unique),
      () => PROBE.idFromString("abc"),
      () => PROBE.idFromString("0".repeat(64)),
      () => PLAIN.idFromString(`${named}`),
      () => errorClass(() => PROBE.get(`${named}`)),
      () => [PROBE.get(named).name, PROBE.getByName("a").id.equals(named), PROBE.get(unique).name ?? "none"],
    ]);
  },

  async "an object knows its id and name"({ PROBE }) {
    const ids = [PROBE.idFromName("é😀"), PROBE.idFromName(""), PROBE.newUniqueId()];
    return outcomes(ids, async (id) => {
      const [text, name] = await identity(PROBE.get(id, { locationHint: "weur" }));
      return [text === `${id}`, name ?? "none"];
    });
  },

  async "RPC values"(env) {
    const stub = fresh(env);
    return outcomes([undefined, ...cloneableValues()], async (value) => describe([...(await stub.echo(value, 1))]));
  },

  async "large RPC values"(env) {
    const [bytes, text] = await fresh(env).echo(pattern(12_000_000), "é".repeat(1_000_000));
    return [await fingerprint(bytes), text.length];
  },

  "what can be called"(env) {
    const stub = fresh(env);
    const calls = [
      async () => (await stub.property).answer,
      () => stub.missing(),
      () => stub.field,
      () => stub.ctx,
      () => stub.alarm(),
      () => errorClass(() => stub.echo(Symbol())),
      () => errorClass(() => stub.echo(new (class Custom {})())),
      async () => (await Promise.resolve(stub)) === stub,
      () => errorClass(() => env.PLAIN.getByName("a").method()),
    ];
    return outcomes(calls);
  },

  "errors keep their class and fields"(env) {
    const stub = fresh(env);
    const caught = (error) => [
      error.constructor.name,
      error.name,
      error.message,
      error.code,
      error.status,
      error.remote,
    ];
    return outcomes(["Error", "TypeError", "RangeError", "fields"], (kind) => fail(stub, kind).catch(caught));
  },

  async "calls on one stub arrive in order"(env) {
    const stub = fresh(env);
    const calls = Array.from({ length: 100 }, (_, at) => append(stub, at % 10 ? at : pattern(300_000).subarray(at)));
    return Promise.all(calls);
  },

  "objects call each other back": (env) => pingPong(fresh(env), fresh(env).name, 6),

  async "a class that extends nothing"({ PLAIN }) {
    const stub = PLAIN.get(PLAIN.newUniqueId());
    return outcomes(["https://a/1", "http://b/?c"], async (url) => (await stub.fetch(url)).json());
  },

  async "requests and responses"(env) {
    const stub = await server(env);
    const requests = [
      ["https://object/describe?a=1"],
      [new URL("https://object/describe"), { method: "PUT", body: "é", headers: { "x-custom": "1" } }],
      [new Request("https://object/describe", { method: "POST", body: new URLSearchParams("a=b") })],
      ["https://object/teapot"],
      ["https://object/empty"],
      ["https://object/redirect"],
      ["https://object/redirect", { redirect: "manual" }],
      ["https://object/throw"],
    ];
    const results = await outcomes(requests, async (args) => {
      const response = await stub.fetch(...args);
      const { status, statusText, headers } = response;
      return [status, statusText, headers.getSetCookie(), headers.get("location"), await response.text()];
    });
    return [
      ...results,
      await errorClass(() => stub.fetch("https://object/nothing")),
      await errorClass(() => stub.fetch("/")),
    ];
  },

  async "requests with bodies arrive in order"(env) {
    const stub = await server(env);
    const bodies = [new Blob([pattern(500_000)]).stream(), null, "text", pattern(500_000), null];
    const send = async (body, at) => (await stub.fetch(`https://object/log?${at}`, { method: "POST", body })).json();
    return Promise.all(bodies.map(send));
  },

  async "bodies stream in both directions"(env) {
    const stub = await server(env);
    const body = new Blob([pattern(5_000_000)]).stream();
    return fingerprint((await stub.fetch("https://object/echo", { method: "POST", body })).body);
  },

  async "later events write to an open response"(env) {
    return outcomes([false, true], async (isBroken) => {
      const stub = await server(env);
      const reader = (await stub.fetch("https://object/stream")).body.pipeThrough(new TextDecoderStream()).getReader();
      const read = [];
      for (const text of ["one", "two"]) {
        await push(stub, text);
        read.push((await reader.read()).value);
        await sleep(5);
      }
      await end(stub, isBroken);
      const last = await outcome(() => reader.read());
      return [...read, last.done ?? "failed"];
    });
  },
};
