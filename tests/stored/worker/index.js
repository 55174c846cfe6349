// The Worker of the stored clusters. An older release runs its POST, and the current release its GET.
import { DurableObject, WorkflowEntrypoint } from "cloudflare:workers";

export class Room extends DurableObject {
  async fill(alarm) {
    const { storage } = this.ctx;
    storage.sql.exec("CREATE TABLE messages(id INTEGER PRIMARY KEY, text TEXT UNIQUE)");
    // The rows fill several pages.
    for (let id = 1; id <= 100; id++) {
      storage.sql.exec("INSERT INTO messages VALUES (?, ?)", id, `message ${id}`.padEnd(100, "."));
    }
    const value = {
      text: "Grüße 🌍",
      numbers: [-1, 0.5],
      big: 2n ** 70n,
      date: new Date(86_400_000),
      map: new Map([["ada", new Set([1, 2])]]),
      bytes: new Uint8Array([0, 255]),
    };
    value.cycle = value;
    await storage.put("value", value);
    await storage.setAlarm(alarm);
  }

  async alarm() {
    if (this.ctx.id.name === "failing" && !this.env.REPAIRED) throw new Error("this alarm fails");
    await this.ctx.storage.put("hasRung", true);
  }

  async describe() {
    const { storage } = this.ctx;
    const value = await storage.get("value");
    return {
      messages: storage.sql.exec("SELECT count(*) AS count, sum(length(text)) AS length FROM messages").one(),
      found: storage.sql.exec("SELECT id FROM messages WHERE text = ?", "message 77".padEnd(100, ".")).one().id,
      value: [
        value.text,
        value.numbers,
        String(value.big + 1n),
        value.date.toISOString(),
        [...value.map.get("ada")],
        [...value.bytes],
        value.cycle === value,
      ],
      alarm: await storage.getAlarm(),
      hasRung: (await storage.get("hasRung")) ?? false,
    };
  }
}

export class Order extends WorkflowEntrypoint {
  async run(event, step) {
    const placedAt = await step.do("place", () => new Date());
    await step.sleep("wait", "1 hour");
    const shippedAt = await step.do("ship", () => new Date());
    return { item: event.payload, placedAt: placedAt.getTime(), shippedAt: shippedAt.getTime() };
  }
}

async function order(request, env) {
  if (request.method === "POST") await env.ORDER.create({ id: "stored", params: await request.json() });
  const run = await env.ORDER.get("stored");
  return Response.json(await run.status());
}

export default {
  async fetch(request, env) {
    const url = new URL(request.url);
    if (url.pathname.endsWith("/order")) return order(request, env);
    const name = url.searchParams.get("name");
    const room = env.ROOM.getByName(name);
    if (request.method === "POST") {
      await room.fill(await request.json());
      await env.KV.put(name, "stored value", { metadata: { name } });
      await env.BUCKET.put(name, "stored upload", { customMetadata: { name } });
      return new Response();
    }
    const entry = await env.KV.getWithMetadata(name);
    const upload = await env.BUCKET.get(name);
    return Response.json({
      ...(await room.describe()),
      kv: [entry.value, entry.metadata],
      r2: [await upload.text(), upload.customMetadata],
    });
  },
};
