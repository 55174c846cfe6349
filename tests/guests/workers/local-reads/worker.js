// Runs a program with one letter for each KV call on a counter. Returns the value that each call saw or wrote.
const options = { type: "json", cacheTtl: 120 };

async function increment(kv, putOptions) {
  const next = (await kv.get("counter", "json")) + 1;
  await kv.put("counter", `${next}`, putOptions);
  return next;
}

const ACTIONS = {
  c: (kv) => kv.get("counter", options),
  m: async (kv) => (await kv.getWithMetadata("counter", options)).value,
  b: async (kv) => (await kv.get(["counter"], options)).get("counter"),
  r: (kv) => kv.get("counter", "json"),
  l: async (kv) => (await kv.list()).keys.length,
  w: (kv) => increment(kv),
  e: (kv) => increment(kv, { expirationTtl: 60 }),
  d: (kv) => kv.delete("counter"),
  s: (kv) => kv.get("counter", { ...options, cacheTtl: 30 }).catch(() => null),
  // Without a quorum, a linearizable read would take seconds to fail.
  q: (kv) => Promise.race([ACTIONS.c(kv), new Promise((resolve) => setTimeout(resolve, 300))]).catch(() => null),
};

export default {
  async fetch(request, env) {
    const seen = [];
    for (const letter of await request.text()) seen.push(await ACTIONS[letter](env.KV));
    return Response.json(seen);
  },
};
