// Queues. The consumer records its deliveries in the database, where the cases wait for them.
import { errorClass, generator, outcomes } from "../helpers.js";

/** Describes a value with its classes and its shared references. @param {any} value @param {object[]} seen */
function describe(value, seen = []) {
  if (Object(value) !== value) return `${typeof value} ${Object.is(value, -0) ? "-0" : value}`;
  if (seen.includes(value)) return `object ${seen.indexOf(value)}`;
  seen.push(value);
  let parts = Object.entries(value).flat();
  if (value instanceof ArrayBuffer) parts = [new Uint8Array(value).toHex()];
  else if (ArrayBuffer.isView(value)) parts = [value.buffer, value.byteOffset, value.byteLength];
  else if (value instanceof Map || value instanceof Set) parts = [...value];
  else if (value instanceof Error || value instanceof RegExp) parts = [String(value), value.cause];
  else if (value.valueOf() !== value) parts = [value.valueOf()];
  return [value.constructor.name, value.length, ...parts.map((part) => describe(part, seen))];
}

/** A body's `calls` are made in its first `times` attempts. @param {any} batch @param {any} env */
export async function queue(batch, { DATA }) {
  const insert = DATA.prepare("INSERT INTO deliveries VALUES (?, ?, ?, ?, ?, ?)");
  const row = ({ id, body, attempts, timestamp }) =>
    insert.bind(
      id,
      JSON.stringify(describe(body)),
      batch.queue,
      attempts,
      batch.messages.length,
      Date.now() - timestamp,
    );
  await DATA.batch(batch.messages.map(row));
  for (const message of batch.queue === "jobs" ? batch.messages : [])
    for (const call of message.attempts <= message.body?.times ? message.body.calls : []) {
      if (call === "throw") throw new Error("on purpose");
      (call.endsWith("All") ? batch : message)[call]();
    }
}

/** @param {any} db @param {number} count @param {() => Promise<unknown>} send @param {string} columns */
async function deliveries(db, count, send, columns = "body, queue, attempts") {
  await db.exec("CREATE TABLE IF NOT EXISTS deliveries (id, body, queue, attempts, size, age)");
  await db.exec("DELETE FROM deliveries");
  await send();
  while ((await db.prepare("SELECT count(*) AS n FROM deliveries").first("n")) < count)
    await new Promise((resolve) => setTimeout(resolve, 100));
  return db.prepare(`SELECT ${columns} FROM deliveries ORDER BY body, queue, attempts`).raw();
}

export default {
  "content types"({ QUEUE, DATA }) {
    const messages = [
      ...[{ at: new Date(0), gone: undefined }, null, "é\0😀", 1.5, [[]], new Map()].map((body) => ({ body })),
      ...["", 'a:"\n😀'].map((body) => ({ body, contentType: "TEXT" })),
      { body: new Uint16Array([1, 2, 3]).subarray(1), contentType: "bytes" },
      { body: JSON.parse('{"__proto__":1}'), contentType: "v8" },
    ];
    return deliveries(DATA, 10, () => Promise.all(messages.map(({ body, ...options }) => QUEUE.send(body, options))));
  },

  "generated structured clones"({ QUEUE, DATA }, _, seed) {
    const { pick, below } = generator(seed);
    const { buffer } = new Uint8Array([1, 2, 3, 4]);
    const leaves = [undefined, null, -0, NaN, -Infinity, 2n ** 70n, "\ud800", true, new Date(5), new Date(NaN), /a/giu];
    leaves.push(buffer, new Int16Array(buffer, 2), new DataView(buffer, 1, 2), new RangeError("far", { cause: [1] }));
    leaves.push(Object(1n), Object("ab"), Object(false), new Array(3), ["seen", 0]);
    function value(parents) {
      if (parents.length > below(4)) return pick(...leaves, ...parents);
      const container = pick({}, [], new Map(), new Set());
      const item = () => value([...parents, container]);
      for (let left = below(5); left > 0; left--)
        if (container instanceof Map) container.set(item(), item());
        else if (container instanceof Set) container.add(item());
        else container[pick(0, 2, "buffer", "é")] = item();
      return container;
    }
    const bodies = [leaves, ...Array.from({ length: 39 }, () => value([]))];
    return deliveries(DATA, 40, () => QUEUE.sendBatch(bodies.map((body) => ({ body, contentType: "v8" }))));
  },

  "batches have the maximum size"({ QUEUE, DATA }) {
    const messages = new Set(Array.from({ length: 12 }, (_, body) => ({ body })));
    return deliveries(DATA, 12, () => QUEUE.sendBatch(messages), "body, size");
  },

  "the first of ack and retry decides"({ QUEUE, DATA }) {
    const plans = [["ack", "retry"], ["retry", "ack"], [], ["retry", "ackAll"], ["retry"]];
    return deliveries(DATA, 7, () => QUEUE.sendBatch(plans.map((calls) => ({ body: { calls, times: 1 } }))));
  },

  "retryAll retries the batch"({ QUEUE, DATA }) {
    const plans = [[], ["retryAll", "ackAll"], ["ack"]];
    return deliveries(DATA, 6, () => QUEUE.sendBatch(plans.map((calls) => ({ body: { calls, times: 1 } }))));
  },

  "a failing message reaches the dead letter queue with its id"({ QUEUE, DATA }) {
    const columns = "queue, attempts, (SELECT count(DISTINCT id) FROM deliveries)";
    return deliveries(DATA, 4, () => QUEUE.send({ calls: ["throw"], times: 9 }), columns);
  },

  delays({ QUEUE, DATA }) {
    const messages = [{ body: "now", delaySeconds: 0 }, { body: "soon", delaySeconds: 2 }, { body: "tomorrow" }];
    const send = () => QUEUE.sendBatch(messages, { delaySeconds: 40_000 });
    return deliveries(DATA, 2, send, "body, body LIKE '%now%' OR age >= 2000");
  },

  "invalid messages"({ QUEUE }) {
    const calls = [
      () => QUEUE.send(undefined),
      () => QUEUE.send(1n),
      ...["text", "bytes", "xml"].map((contentType) => () => QUEUE.send(new ArrayBuffer(1), { contentType })),
      () => QUEUE.send({ method() {} }, { contentType: "v8" }),
      ...[-1, 86_401].map((delaySeconds) => () => QUEUE.send(1, { delaySeconds })),
      () => QUEUE.send("é".repeat(64_001), { contentType: "text" }),
      ...[[], [{}], Array(101).fill({ body: 1 })].map((messages) => () => QUEUE.sendBatch(messages)),
    ];
    return outcomes(calls, errorClass);
  },
};
