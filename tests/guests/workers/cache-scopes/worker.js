// Caches a page whose text is the `X-Text` header of the request that missed. The query sets its headers.
import { Hono } from "hono";
import { cache } from "hono/cache";

const app = new Hono();
const echo = (c) => c.text(c.req.header("x-text"));
app.get("/hono", cache({ cacheName: "pages", cacheControl: "max-age=3600", wait: true }), echo);
app.get(
  "/hono-vary",
  cache({ cacheName: "pages", cacheControl: "s-maxage=3600", vary: "Authorization", wait: true }),
  echo,
);

app.all("*", async (c) => {
  const { key, control = "max-age=3600", vary, cacheKey } = c.req.query();
  const url = key ?? c.req.url;
  if (c.req.method === "DELETE") return c.text(`${await caches.default.delete(url)}`);
  let request = key ?? c.req.raw;
  if (cacheKey) request = new Request(url, { cf: { cacheKey: c.req.header("x-text")[0] } });
  const found = await caches.default.match(request);
  if (found) return c.text(await found.text());
  const page = new Response(c.req.header("x-text"), { headers: { "cache-control": control, ...(vary && { vary }) } });
  await caches.default.put(request, page.clone());
  return page;
});

export default app;
