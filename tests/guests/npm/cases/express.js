// express: serve a route through `cloudflare:node`
import { httpServerHandler } from "cloudflare:node";
import express from "express";

const app = express();
app.get("/", (_request, response) => response.json({ message: "Hello World" }));
app.listen(3000);

export default httpServerHandler({ port: 3000 });
