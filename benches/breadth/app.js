// The operations of sdk/function.go. `d1-rows` and `d1-blob` use `env.DB`.
import { connect } from "cloudflare:sockets";
import { cache, db, invoke, publishBatch, secret, sql, storage } from "orama";

const REPLACE = "REPLACE INTO notes VALUES (?, ?)";

/** @typedef {{ size: number, argument: string, body: Uint8Array<ArrayBuffer>, env: import("orama").Env }} Call */

/** @type {(size: number) => number[]} */
const range = (size) => Array.from({ length: size }, (_, index) => index);
/** @type {(body: Uint8Array) => string} */
const text = (body) => new TextDecoder().decode(body);

/** @type {Record<string, (call: Call) => Promise<number | undefined>>} */
const operations = {
  rows: async ({ size }) => (await db.query("SELECT * FROM items LIMIT ?", size)).length,
  blob: async ({ size }) => (await db.first("SELECT data FROM documents WHERE size = ?", size))?.data.length,
  text: async ({ size }) => (await db.first("SELECT text FROM documents WHERE size = ?", size))?.text.length,
  "d1-rows": async ({ size, env }) =>
    (await env.DB.prepare("SELECT * FROM items LIMIT ?").bind(size).all()).results.length,
  "d1-blob": async ({ size, env }) =>
    (await env.DB.prepare("SELECT data FROM documents WHERE size = ?").bind(size).first())?.data.length,
  async inserts({ size, body }) {
    const note = text(body);
    return (await db.transaction(range(size).map((id) => sql(REPLACE, id, note)))).length;
  },
  transaction: ({ size, body }) =>
    db.transaction(async (tx) => {
      const note = text(body);
      for (const id of range(size)) await tx.exec(REPLACE, id, note);
      return size;
    }),
  "cache-set": ({ size, body }) => cache.set(`js${size}`, body).then(() => body.length),
  "cache-get": async ({ size }) => (await cache.get(`js${size}`, "bytes"))?.length,
  "file-put": ({ body }) => storage.put("file", body).then(() => body.length),
  "file-get": async ({ argument }) => (await storage.get(argument))?.length,
  fetch: async ({ size, argument }) =>
    (await (await fetch(`http://127.0.0.1:${argument}/${size}`)).arrayBuffer()).byteLength,
  async tcp({ size, argument }) {
    const socket = connect(`127.0.0.1:${argument}`);
    await socket.writable.getWriter().write(new TextEncoder().encode(`${size}\n`));
    let received = 0;
    for await (const chunk of socket.readable) received += chunk.length;
    return received;
  },
  publish: ({ size, body }) => publishBatch(range(size).map(() => ({ topic: "news", data: body }))).then(() => size),
  secret: async ({ size }) => secret(`KEY${size}`)?.length,
  async logs({ size, body }) {
    const line = text(body);
    for (let count = 0; count < size; count++) console.log(line);
    return size;
  },
  invoke: async ({ body }) => (await invoke("echo", body, "bytes")).length,
  request: async ({ body }) => body.length,
};

/** @type {(chunk: Uint8Array, size: number) => ReadableStream} */
function repeated(chunk, size) {
  let sent = 0;
  return new ReadableStream({
    pull(controller) {
      controller.enqueue(chunk);
      sent += chunk.length;
      if (sent >= size) controller.close();
    },
  });
}

/** @type {import("orama").Handlers} */
export default {
  async fetch(request, env) {
    const [operation, digits, argument] = request.url.split("/").slice(-3);
    const size = Number(digits);
    const body = await request.bytes();
    if (operation === "response") return new Response(new Uint8Array(size));
    if (operation === "stream") return new Response(repeated(body, size));
    return new Response(`${await operations[operation]({ size, argument, body, env })}`);
  },
};
