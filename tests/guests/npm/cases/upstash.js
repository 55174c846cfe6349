// @upstash/redis: increment a counter
import { Redis } from "@upstash/redis/cloudflare";

export default {
  async fetch(_request, env) {
    const redis = new Redis({ url: env.SERVICE_URL, token: env.API_KEY, enableTelemetry: false });
    return Response.json(await redis.incr("visits"));
  },
};
