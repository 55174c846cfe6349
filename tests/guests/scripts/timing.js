// Spends a known time in each part of a record's `timing`.
import { cache } from "orama";

const COUNT = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 50000) SELECT count(*) FROM n";

export default {
  async fetch(request, env) {
    const url = await request.text();
    if (url.endsWith("/never")) await fetch(url);
    const began = performance.now();
    while (performance.now() - began < 20);
    await env.DB.prepare(COUNT).first();
    await env.DB.prepare("SELECT 1").first();
    await Promise.all([1, 2].map(async () => (await fetch(url)).text()));
    await cache.get("missing");
    await new Promise((resolve) => setTimeout(resolve, 100));
    return Response.json("done");
  },
};
