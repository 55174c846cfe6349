// pg: connect to PostgreSQL
// Fails with "which is not available": it works only in a Wrangler project
import { Client } from "pg";

export default {
  async fetch(_request, env) {
    const client = new Client({ host: "127.0.0.1", port: Number(env.POSTGRES_PORT), user: "ada" });
    await client.connect();
    return new Response("connected");
  },
};
