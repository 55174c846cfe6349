import { httpServerHandler } from "cloudflare:node";
import multer from "@koa/multer";
import Koa from "koa";
import compress from "koa-compress";
import session from "koa-session";
import { secret } from "./store.js";

const app = new Koa({ keys: [secret] });
app
  .use(compress({ br: false, zstd: false }))
  .use(session(app))
  .use(multer().single("file"));
app.use((ctx) => {
  if (ctx.method === "POST") ctx.session.file = `${ctx.file.originalname} ${ctx.file.buffer.length}`;
  if (ctx.method === "DELETE") ctx.session = null;
  ctx.body = ctx.path === "/large" ? "text ".repeat(20_000) : (ctx.session?.file ?? "nobody");
});

export default httpServerHandler(app.listen(3000));
