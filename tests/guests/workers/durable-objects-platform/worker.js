// Runs what a test posts: `{name or id, method, args}` calls an object, and `{method, args}` one of the tasks below.
// Responds with `{value}`, or with `{error, retryable, overloaded}`.
import { cache, commitWith } from "orama";
import { mark } from "./probe.js";

export { LifeCycleProbe as Probe } from "./life-cycle.js";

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

  /** Calls the objects `PREFIX 0` to `PREFIX count - 1` in turn. */
  async each(env, prefix, count, method, ...args) {
    for (let number = 0; number < count; number++) await env.PROBE.getByName(`${prefix} ${number}`)[method](...args);
  },

  /** Calls one object `count` times, 50 at once. */
  async repeat(env, name, count, method, ...args) {
    const stub = env.PROBE.getByName(name);
    for (let done = 0; done < count; done += 50)
      await Promise.all(Array.from({ length: 50 }, () => stub[method](...args)));
  },

  unawaited(env, name) {
    const stub = env.PROBE.getByName(name);
    stub.increment();
    stub.insertMark(`called ${name}`);
  },

  async insertAndDelete(env, count) {
    const stub = env.PROBE.getByName("a");
    const pairs = Array.from({ length: count }, (_, row) => [stub.insertMark(`${row}`), stub.deleteMark(`${row}`)]);
    await Promise.all(pairs.flat());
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
    if (request.headers.has("upgrade")) return env.PROBE.getByName("room").fetch(request);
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
