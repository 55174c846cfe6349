// hono: routes, parameters, CORS, cookies and ETags
import { Hono } from "hono";
import { getCookie, setCookie } from "hono/cookie";
import { cors } from "hono/cors";
import { etag } from "hono/etag";
import { logger } from "hono/logger";
import { secureHeaders } from "hono/secure-headers";

const app = new Hono();
app.use(logger(), secureHeaders(), cors({ origin: "https://shop.example" }), etag());
app.get("/posts/:id", (c) => {
  setCookie(c, "seen", c.req.param("id"), { httpOnly: true });
  return c.json({ id: c.req.param("id"), page: c.req.query("page"), theme: getCookie(c, "theme") });
});
app.post("/form", async (c) => c.json(await c.req.parseBody(), 201));

export default app;
