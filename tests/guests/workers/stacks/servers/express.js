import { httpServerHandler } from "cloudflare:node";
import compression from "compression";
import express from "express";
import { digest, endless, large } from "./routes.js";

const app = express().use(express.static("public"), express.json());
app.get("/items/:id", (request, response) =>
  response.status(201).cookie("a", "1").cookie("b", "2").json([request.params, request.query]),
);
app.post("/echo", (request, response) => response.json(request.body));
app.post("/upload", async (request, response) => response.send(await digest(request)));
app.get("/large", compression({ filter: (request) => !request.get("x-plain") }), (_, response) =>
  large().pipe(response.type("text")),
);
app.get("/endless", (_, response) => endless().pipe(response));
app.get("/moved", (_, response) => response.redirect("/items/1"));
app.get("/fails", () => Promise.reject(new Error("own")));
app.use((error, _request, response, _next) => response.sendStatus(error.status ?? 500));
app.listen(3000);

export default httpServerHandler({ port: 3000 });
