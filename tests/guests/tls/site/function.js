import { cache } from "orama";

/** @param {ReadableStreamDefaultController} controller */
async function start(controller) {
  controller.enqueue(new TextEncoder().encode("first\n"));
  while (!(await cache.get("released"))) await new Promise((resolve) => setTimeout(resolve, 300));
  controller.enqueue(new TextEncoder().encode("last\n"));
  controller.close();
}

export default {
  /** @param {Request} request */
  async fetch(request) {
    if (request.url.endsWith("/stream")) return new Response(new ReadableStream({ start }));
    if (request.url.endsWith("/echo")) return new Response(await request.arrayBuffer());
    if (request.url.endsWith("/release")) await cache.set("released", "yes");
    return new Response(request.url, { headers: { "Set-Cookie": "__Host-seen=1; Secure; Path=/" } });
  },
};
