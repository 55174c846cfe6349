// The routes of the shop, which all JavaScript runtimes share. `env.DB` has the API of Cloudflare D1.
import { Hono } from "hono";
import { html } from "hono/html";

const PRODUCT = "SELECT id, name, cents, stock FROM products WHERE id = ?";
const CATALOG = "SELECT id, name, cents, stock FROM products WHERE id > ? ORDER BY id LIMIT 20";
const ORDER = "INSERT INTO orders(product, quantity) VALUES(?, ?)";

const app = new Hono();

app.get("/status", (c) => c.json({ shop: "open" }));

app.get("/products/:id", async (c) => {
  const id = Number(c.req.param("id"));
  const product = await c.env.DB.prepare(PRODUCT).bind(id).first();
  return product ? c.json(product) : c.notFound();
});

app.get("/cart", async (c) => {
  const ids = (c.req.query("ids") ?? "").split(",").map(Number);
  return c.json(await Promise.all(ids.map((id) => c.env.DB.prepare(PRODUCT).bind(id).first())));
});

app.get("/catalog", async (c) => {
  const after = Number(c.req.query("after") ?? 0);
  const { results } = await c.env.DB.prepare(CATALOG).bind(after).all();
  const items = results.map(({ id, name, cents }) => html`<li><a href="products/${id}">${name}</a> ${cents}</li>`);
  return c.html(html`<!doctype html><title>Catalog</title><ul>${items}</ul>`);
});

app.post("/orders", async (c) => {
  const { product, quantity } = await c.req.json();
  const { meta } = await c.env.DB.prepare(ORDER).bind(product, quantity).run();
  return c.json({ orders: meta.changes });
});

export default app;
