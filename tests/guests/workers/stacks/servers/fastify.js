import { httpServerHandler } from "cloudflare:node";
import Fastify from "fastify";
import { digest, endless, large } from "./routes.js";

// The top level has no timers.
const app = Fastify({ pluginTimeout: 0 });
app.addContentTypeParser("application/octet-stream", (_, body) => digest(body));
app.get("/items/:id", (request, reply) =>
  reply.code(201).header("set-cookie", ["a=1", "b=2"]).send([request.params, request.query]),
);
app.post("/echo", async (request) => request.body);
app.post("/upload", async (request) => request.body);
app.get("/large", (_, reply) => reply.type("text/plain").send(large()));
app.get("/endless", (_, reply) => reply.send(endless()));
app.get("/moved", (_, reply) => reply.redirect("/items/1"));
app.get("/fails", () => Promise.reject(new Error("own")));
await app.listen({ port: 3000 });

export default httpServerHandler({ port: 3000 });
