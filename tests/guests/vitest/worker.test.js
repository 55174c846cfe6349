// Runs in a Wrangler project with a variable, a database, a KV namespace and a service.
import { env } from "cloudflare:workers";
import { expect, test } from "vitest";

test("the configuration applies", async () => {
  expect(env.LIMITS).toEqual({ notes: 3 });
  await expect(env.KV.get("key")).rejects.toThrow("not available in unit tests");
  const request = new Request("http://auth/", { method: "POST", body: "ada" });
  await expect(env.AUTH.fetch(request)).rejects.toThrow("a service binding is not available in unit tests");
  expect(await env.NOTES.prepare("SELECT count(*) AS count FROM notes").first("count")).toBe(0);
});
