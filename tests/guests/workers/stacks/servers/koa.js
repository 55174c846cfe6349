import { httpServerHandler } from "cloudflare:node";
import { text } from "node:stream/consumers";
import Koa from "koa";
import { digest, endless, large } from "./routes.js";

const app = new Koa().use(async (ctx) => {
  if (ctx.path.startsWith("/items/")) {
    ctx.cookies.set("a", "1").set("b", "2");
    Object.assign(ctx, { status: 201, body: [ctx.path, ctx.query] });
  } else if (ctx.path === "/echo") ctx.body = ctx.get("content-encoding") || (await text(ctx.req));
  else if (ctx.path === "/upload") ctx.body = await digest(ctx.req);
  else if (ctx.path === "/large") ctx.body = large();
  else if (ctx.path === "/endless") ctx.body = endless();
  else if (ctx.path === "/moved") ctx.redirect("/items/1");
  else if (ctx.path === "/fails") ctx.throw(409);
});

export default httpServerHandler(app.listen(3000));
