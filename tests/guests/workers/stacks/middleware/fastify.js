import { httpServerHandler } from "cloudflare:node";
import compress from "@fastify/compress";
import cookie from "@fastify/cookie";
import multipart from "@fastify/multipart";
import session from "@fastify/session";
import Fastify from "fastify";
import { secret, store } from "./store.js";

const app = Fastify({ pluginTimeout: 0 });
// The test has no TLS.
await app.register(cookie).register(session, { secret, store, cookie: { secure: false } });
await app.register(multipart).register(compress, { encodings: ["gzip"] });
app.post("/session", async (request, reply) => {
  const file = await request.file();
  request.session.file = `${file.filename} ${(await file.toBuffer()).length}`;
  return reply.code(204).send();
});
app.get("/session", async (request) => request.session.file ?? "nobody");
app.delete("/session", (request, reply) => request.session.destroy(() => reply.code(204).send()));
app.get("/large", async () => "text ".repeat(20_000));
await app.listen({ port: 3000 });

export default httpServerHandler({ port: 3000 });
