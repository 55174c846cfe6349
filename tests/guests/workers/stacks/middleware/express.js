import { httpServerHandler } from "cloudflare:node";
import compression from "compression";
import express from "express";
import session from "express-session";
import multer from "multer";
import { secret, store } from "./store.js";

const app = express().use(compression(), session({ secret, store: Object.assign(new session.Store(), store) }));
app.post("/session", multer().single("file"), ({ file, session }, response) => {
  session.file = `${file.originalname} ${file.buffer.length}`;
  response.sendStatus(204);
});
app.get("/session", ({ session }, response) => response.send(session.file ?? "nobody"));
app.delete("/session", ({ session }, response) => {
  session.file = null;
  response.sendStatus(204);
});
app.get("/large", (_, response) => response.send("text ".repeat(20_000)));

export default httpServerHandler(app.listen(3000));
