// Reads ten keys in a row, with the `cacheTtl` of the query if it has one. Returns the number of values found.
const KEYS = Array.from({ length: 10 }, (_, number) => `key-${number}`);

export default {
  async fetch(request, env) {
    const query = new URL(request.url).searchParams;
    if (query.has("fill")) for (const key of KEYS) await env.KV.put(key, "x".repeat(100));
    const options = query.has("cacheTtl") ? { cacheTtl: Number(query.get("cacheTtl")) } : {};
    let found = 0;
    for (const key of KEYS) if (await env.KV.get(key, options)) found++;
    return new Response(`${found}`);
  },
};
