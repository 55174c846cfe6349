// `caches`. Miniflare ignores `Vary`, so ../../services/caches.js tests that.
import { chunked, fingerprint, generator, outcomes, pattern } from "../helpers.js";

const FRESH = { "cache-control": "max-age=3600" };
const url = (name) => `https://cache.example/${name}`;
const response = (headers = FRESH, status = 200) => new Response("0123456789", { status, headers });
const summary = async (found, ...names) =>
  found ? [found.status, await found.text(), ...names.map((name) => found.headers.get(name))] : null;

export default {
  async "a hit has the stored headers and body"() {
    const original = response({ ...FRESH, "x-a": "b" });
    await caches.default.put(url("hit"), original);
    await caches.default.put(url("stream"), new Response(chunked(pattern(700_000), 9000), { headers: FRESH }));
    const found = await caches.default.match(new URL(url("hit")));
    return [
      original.bodyUsed,
      found.url,
      await summary(found, "x-a", "content-type", "content-length", "cache-control", "cf-cache-status"),
      await summary(await caches.default.match(url("hit?query"))),
      await fingerprint((await caches.default.match(url("stream"))).body),
    ];
  },

  "invalid arguments": () =>
    outcomes(
      [
        [new Request(url("post"), { method: "POST" }), response()],
        [url("partial"), response(FRESH, 206)],
        [url("vary"), response({ vary: "*" })],
        ["/relative", response()],
      ],
      (args) => caches.default.put(...args).catch((error) => error.name),
    ),

  async "cf.cacheKey replaces the URL, and a fragment is ignored"() {
    const keyed = (name, cacheKey) => new Request(url(name), { cf: { cacheKey } });
    const has = async (key) => Boolean(await caches.default.match(key));
    const results = [];
    for (const [at, key] of ["user-1", "user:2", url("chosen"), "", 0, 7, null].entries()) {
      const name = `keyed/${at}`;
      await caches.default.put(keyed(name, key), response());
      for (const other of [keyed(name, key), keyed(name, "user-3"), keyed("other", key), url(name), url("chosen")])
        results.push(await has(other));
      results.push(await caches.default.delete(url(name)), await caches.default.delete(keyed("other", key)));
    }
    await caches.default.put(url("fragment#a"), response());
    return [...results, await has(url("fragment#b")), await has(url("fragment"))];
  },

  async "conditions and ranges"() {
    const date = (day) => new Date(Date.UTC(2020, 0, day)).toUTCString();
    await caches.default.put(url("parts"), response({ ...FRESH, etag: '"a"', "last-modified": date(2) }));
    const requests = [
      ...['"a"', 'W/"a"', '"b", "a"', '"b"', "*"].map((tags) => ({ "if-none-match": tags })),
      ...[date(1), date(2), date(3), "never"].map((since) => ({ "if-modified-since": since })),
      ...["0-0", "2-4", "7-", "-3", "5-99", "10-", "4-2"].map((range) => ({ range: `bytes=${range}` })),
    ];
    return outcomes(requests, async (headers) =>
      summary(await caches.default.match(new Request(url("parts"), { headers })), "content-range"),
    );
  },

  async "generated calls"(_env, _ctx, seed) {
    const { pick } = generator(seed);
    const stores = [caches.default, await caches.open("default"), await caches.open("other")];
    const results = [];
    for (let step = 0; step < 60; step++) {
      const [cache, key] = [pick(...stores), url(`${seed}/${pick("a", "b")}`)];
      const args = [new Request(key, { method: pick("GET", "GET", "HEAD") }), { ignoreMethod: pick(true, false) }];
      const call = pick(
        () => cache.put(key, new Response(`${step}`, { headers: FRESH })),
        () => cache.match(...args).then(summary),
        () => cache.delete(...args),
      );
      results.push((await call()) ?? null);
    }
    return results;
  },

  async "generated headers decide what is stored"(_env, _ctx, seed) {
    const { pick } = generator(seed);
    const results = [];
    for (let step = 0; step < 60; step++) {
      const age = pick("", "max-age=3600", "max-age=0", "s-maxage=3600, max-age=0", "max-age=3600, s-maxage=0");
      const scope = pick("", "", "public", "public", "private", "no-store", "no-cache", "private=Set-Cookie");
      const headers = {
        "cache-control": [age, scope].filter(Boolean).join(", "),
        ...pick({}, {}, { "set-cookie": "a=b" }, { age: "4000" }),
        ...pick({}, { expires: "Fri, 01 Jan 2100 00:00:00 GMT" }, { expires: "0" }),
      };
      const [status, init] = [pick(200, 200, 200, 301, 404, 500), pick({}, {}, { headers: { authorization: "a" } })];
      const key = url(`${seed}/headers/${step}`);
      await caches.default.put(new Request(key, init), response(headers, status));
      results.push([headers, init, await summary(await caches.default.match(key), "set-cookie")]);
    }
    return results;
  },
};
