// Runs what a test posts: `{name or id, method, args}` calls an object, and `{method, args}` one of the tasks below.
// Responds with `{value}`, or with `{error, retryable, overloaded}`.
import { cache, commitWith } from "orama";
import { mark } from "./probe.js";

export { Probe } from "./probe.js";

const tasks = {
  uniqueId: (env) => `${env.PROBE.newUniqueId()}`,
  enqueue: (env, text) => env.QUEUE.send(text),
  commitWith: (_env, text) => commitWith(text),
  cached: (_env, key) => cache.get(key),

  /** Calls the objects 0 to `count - 1` in turn, from `first`. Returns their results by number. */
  async visit(env, count, first) {
    const results = [];
    for (let step = 0; step < count; step++) {
      const number = (first + step) % count;
      results[number] = await env.PROBE.getByName(`${number}`).increment();
    }
    return results;
  },

  async commit(env, count) {
    const stub = env.PROBE.getByName("busy");
    for (let step = 0; step < count; step++) await stub.put("step", step);
  },

  /** Starts large objects that are never idle, until one fails. */
  async hoard(env, countMax) {
    for (let number = 0; number < countMax; number++) {
      const stub = env.PROBE.getByName(`hoard ${number}`);
      await stub.hoard();
      stub.wait(3_600_000).catch(() => {});
    }
  },

  async unsupported(env, feature) {
    const stub = env.PROBE.getByName("a");
    const uses = {
      stub: () => stub.put("key", stub),
      function: () => stub.put("key", () => {}),
      stream: () => stub.put("key", new Blob(["text"]).stream()),
      jurisdiction: () => env.PROBE.jurisdiction("eu"),
      "jurisdiction of an id": () => env.PROBE.newUniqueId({ jurisdiction: "eu" }),
    };
    return await (uses[feature] ?? (() => stub.unsupported(feature)))();
  },
};

export default {
  async fetch(request, env) {
    const { name, id, method, args } = await request.json();
    try {
      if (!name && !id) return Response.json({ value: await tasks[method](env, ...args) });
      const stub = id ? env.PROBE.get(env.PROBE.idFromString(id)) : env.PROBE.getByName(name);
      return Response.json({ value: await stub[method](...args) });
    } catch (error) {
      const { retryable = false, overloaded = false } = error;
      return Response.json({ error: `${error}`, retryable, overloaded });
    }
  },

  async queue(batch, env) {
    for (const message of batch.messages) await mark(env, message.body);
  },
};
