// The rules of `caches` that cannot be compared with Miniflare.
import { equal, serve, sleep } from "./cases.js";

const cache = caches.default;
const request = (name, headers) => new Request(`https://cache.example/${name}`, { headers });
const response = (body, headers) => new Response(body, { headers: { "cache-control": "max-age=3600", ...headers } });
const text = async (key) => (await cache.match(key))?.text();

const rules = {
  async "variants follow a model"(_, { below }) {
    const model = new Map();
    let vary = ["A"];
    for (let step = 0; step < 200; step++) {
      const key = request("vary", { ...[{}, { a: "" }, { a: "1" }][below(3)], b: `${below(2)}` });
      const variant = () => JSON.stringify(vary.map((name) => key.headers.get(name)));
      const action = below(20);
      if (action < 2) model.clear();
      if (action === 1) vary = [["A"], ["A", "b"], []][vary.length];
      if (action === 0) await cache.delete(key);
      else if (action < 8) {
        await cache.put(key, response(`${step}`, { vary: vary.join(", ") }));
        model.set(variant(), `${step}`);
      } else equal(await text(key), model.get(variant()));
    }
  },
  async "a large body is skipped, and its clone stays readable"() {
    const large = response(new Blob([new Uint8Array(2 << 20)]).stream());
    await cache.put(request("large"), large.clone());
    equal((await large.bytes()).length, 2 << 20);
    const endless = new ReadableStream({ pull: (controller) => controller.enqueue(new Uint8Array(65536)) });
    await cache.put(request("large"), response(endless));
    equal(await text(request("large")), undefined);
  },
  async "a long URL is a key"() {
    await cache.put(request("x".repeat(9000)), response("long"));
    equal(await text(request("x".repeat(9000))), "long");
  },
  async "a range of another version is the whole body"() {
    await cache.put(request("range"), response("abc", { etag: '"1"' }));
    equal(await text(request("range", { range: "bytes=1-", "if-range": '"1"' })), "bc");
    equal(await text(request("range", { range: "bytes=1-", "if-range": '"2"' })), "abc");
  },
  async "an entry expires"() {
    await cache.put(request("brief"), response("a", { age: "3599" }));
    while (await text(request("brief"))) await sleep(100);
  },
};

/** Stores more than the node's whole cache memory. */
async function flood() {
  equal(await text(request(39)), undefined); // Other namespaces have stored this URL.
  for (let n = 0; n < 40; n++) await cache.put(request(n), response(new Uint8Array(500_000)));
  equal([await text(request(0)), (await text(request(39))).length], [undefined, 500_000]);
}

export default serve({ rules, flood });
