import { join } from "node:path";

export default {
  async fetch(request, { ASSETS }) {
    const entry = await ASSETS.fetch(new URL(join("/cdn-cgi/_next_cache", "b1/index.cache"), request.url));
    return new Response(`${await entry.text()} over ${request.headers.get("x-forwarded-proto")}`);
  },
};
