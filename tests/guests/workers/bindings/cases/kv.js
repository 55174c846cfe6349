// KV namespaces.
import {
  chunked,
  errorClass,
  failing,
  fingerprint,
  generator,
  KEY_PIECES,
  outcome,
  outcomes,
  pattern,
} from "../helpers.js";

const MAX_BYTES = 25 * 1024 * 1024;
const LATE = 2 ** 31 - 1;

/** All pages of a list. Cursors are opaque. @param {any} store @param {object} options */
async function pages(store, options) {
  const result = [];
  for (let page; !page?.list_complete; result.push({ ...page, cursor: typeof page.cursor }))
    page = await store.list({ ...options, cursor: page?.cursor });
  return result;
}

export default {
  "value types"({ KV }) {
    const { buffer } = pattern(16, 60);
    const values = ["", "é😀\0", "\ufeff1", '{"a":[1]}', "null", 5, true, null, undefined, {}, [1], new Blob(["a"])];
    values.push(buffer, new DataView(buffer, 2, 3), new Uint16Array(buffer, 4, 2), new Uint8Array([255, 97]));
    values.push(new Response("streamed").body, new Blob([]).stream());
    return outcomes(values, async (value) => [
      await KV.put("kv-type", value),
      await KV.get("kv-type"),
      await errorClass(() => KV.get("kv-type", { type: "json", cacheTtl: 60 })),
      await fingerprint(await KV.get("kv-type", "arrayBuffer")),
      await fingerprint(await KV.get("kv-type", { type: "stream" })),
      await outcome(() => KV.get("kv-type", "blob")),
    ]);
  },

  cacheTtl({ KV }) {
    return outcomes([undefined, 30, 60.5, "60"], async (cacheTtl) => [
      await outcome(() => KV.get("kv-missing", { cacheTtl })),
      await outcome(async () => (await KV.getWithMetadata("kv-missing", { cacheTtl })).value),
      await outcome(async () => [...(await KV.get(["kv-missing"], { cacheTtl }))]),
    ]);
  },

  keys({ KV }) {
    const keys = ["", ".", "..", "a/../b?c#%41 +", "__proto__", "é".repeat(256), "é".repeat(257), 7, null, undefined];
    const calls = [
      (key) => KV.put(key, "1"),
      (key) => KV.get(key),
      (key) => KV.delete(key),
      (key) => KV.getWithMetadata(key),
    ];
    return outcomes(keys, (key) => outcomes(calls, (call) => call(key)));
  },

  async "a store is identified by its id"({ KV, SAME_KV, OTHER_KV, BUCKET }) {
    await KV.put("kv-shared", "1");
    return outcomes([SAME_KV, OTHER_KV, BUCKET], (store) => store.get("kv-shared"));
  },

  metadata({ KV }) {
    const all = [{ a: [1, "é😀"], at: new Date(0) }, undefined, 0, "", false, null, "x".repeat(1022), "x".repeat(1023)];
    return outcomes(all, async (metadata) => {
      await KV.put("kv-meta", "1", { metadata });
      return [await KV.getWithMetadata("kv-meta", "json"), await KV.list({ prefix: "kv-meta" })];
    });
  },

  expiry({ KV }) {
    const ttls = [3600, "7200", 3600.5, 59, 0, -1, NaN, null, undefined].map((expirationTtl) => ({ expirationTtl }));
    const times = [LATE, LATE - 0.5, LATE * 1000, 1000, 0, null].map((expiration) => ({ expiration }));
    return outcomes([...ttls, ...times, { expiration: LATE, expirationTtl: 3600 }, null], async (options) => {
      const error = await KV.put("kv-ttl", "1", options).catch((error) => error);
      if (error) return error instanceof TypeError || error.message.split(".")[0];
      const [{ expiration }] = (await KV.list({ prefix: "kv-ttl" })).keys;
      return options?.expirationTtl ? Math.round((expiration - Date.now() / 1000) / 3600) : expiration;
    });
  },

  async "bulk reads"({ KV }) {
    await KV.put("kv-a", "[1]", { metadata: { a: 1 } });
    await KV.put("kv-b", "2");
    const keys = ["kv-b", "kv-absent", "kv-a", "kv-b"];
    const calls = [[keys], [keys, "json"], [keys, "stream"], [[]], [Array(100).fill("kv-a")], [Array(101).fill("a")]];
    return outcomes(calls, async (args) => [...(await KV.get(...args)), ...(await KV.getWithMetadata(...args))]);
  },

  async "concurrent calls and list options"({ OTHER_KV: store }) {
    const keys = Array.from({ length: 100 }, (_, at) => `kv-list/${at}`);
    await Promise.all(keys.map((key) => store.put(key, key)));
    return outcomes([
      () => Promise.all(Array.from({ length: 11 }, async () => [...(await store.get(keys)).values()].join())),
      ...[0, -1, "40", 50.5, 100, 1000, 1001, null].map((limit) => () => pages(store, { prefix: "kv-list/", limit })),
      ...[undefined, null, { prefix: null, cursor: null }, { cursor: "" }].map(
        (options) => async () => (await store.list(options)).keys.filter(({ name }) => keys.includes(name)).length,
      ),
    ]);
  },

  "large values"({ KV }) {
    return outcomes([
      () => KV.put("kv-large", pattern(MAX_BYTES)),
      () => KV.put("kv-large", pattern(MAX_BYTES + 1)),
      async () => fingerprint((await KV.get("kv-large", "arrayBuffer")).slice(15_000_000)),
      () => KV.put("kv-large", chunked(pattern(1_300_000), 70_001)),
      () => KV.put("kv-large", failing(pattern(700_000))).catch(() => "failed"),
      () => KV.get("kv-large", "stream").then(fingerprint),
    ]);
  },

  "generated operations"({ KV, OTHER_KV }, _, seed) {
    const { below, pick, text } = generator(seed);
    const name = (most) => `kv-${seed}:${text(KEY_PIECES, most)}`;
    const keys = Array.from({ length: 16 }, () => name(3));
    const put = (store) => {
      const value = `${below(99)}`.padEnd(pick(0, 0, 0, 0, 65_536, 65_537));
      return store.put(pick(...keys), value, {
        metadata: pick(undefined, { at: below(9) }),
        expiration: pick(undefined, LATE - below(9)),
      });
    };
    const operations = [
      put,
      put,
      (store) => store.delete(pick(...keys)),
      (store) => store.getWithMetadata(pick(...keys), "json"),
      async (store) => [...(await store.get([pick(...keys), pick(...keys)], "json"))],
      (store) => pages(store, { prefix: name(1), limit: 1 + below(5) }),
    ];
    return outcomes(Array(100), () => pick(...operations)(pick(KV, KV, KV, OTHER_KV)));
  },
};
