// better-auth: migration on D1, sign-up, sign-in and session
import { env } from "cloudflare:workers";
import { betterAuth } from "better-auth";
import { getMigrations } from "better-auth/db/migration";
import { Hono } from "hono";

const auth = betterAuth({
  database: env.DB,
  baseURL: env.SERVICE_URL,
  secret: env.AUTH_SECRET,
  emailAndPassword: { enabled: true },
  telemetry: { enabled: false },
});

const app = new Hono();
app.post("/migrate", async (c) => {
  const { toBeCreated, runMigrations } = await getMigrations(auth.options);
  await runMigrations();
  return c.json(toBeCreated.map(({ table }) => table));
});
app.on(["GET", "POST"], "/api/auth/*", (c) => auth.handler(c.req.raw));

export default app;
