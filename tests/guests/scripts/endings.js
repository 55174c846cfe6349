// Ends the invocation in the way that its input names. Tests assert on the line numbers of this file.
import { cache, fail, waitUntil } from "orama";

const later = () => new Promise((resolve) => setTimeout(resolve, 5));
let calls = 0;

const endings = {
  thrown() {
    null.x;
  },
  loop() {
    for (;;);
  },
  pending: () => new Promise(() => {}),
  unhandled() {
    Promise.reject(new RangeError("nobody listens"));
  },
  timer: () => new Promise(() => setTimeout(() => JSON.parse("{"))),
  recursion: () => endings.recursion() + 1,
  nested: () => JSON.parse("[".repeat(1e6)),
  strings: () => Array.from({ length: 200 }, (_, n) => `${n}`.padEnd(1 << 20)),
  text() {
    throw "just a text";
  },
  expected: async () => fail(404, "no such\nitem"),
  response: () => new Response(),
  forgotten() {
    later().then(() => cache.set("forgotten", "done"));
    waitUntil(cache.set("kept", "done"));
  },
  awaited: () => waitUntil(later().then(() => cache.set("awaited", "done"))),
  cached: () => Promise.all(["forgotten", "kept", "awaited"].map((key) => cache.get(key))),
  fresh: () => ({ calls: ++calls, random: [Math.random(), crypto.randomUUID()], now: Date.now() }),
  logs: () => console.log("%s of %d", "one", 2, { a: [1n, "b"], m: new Map([[1, null]]) }),
  levels: () => ["debug", "info", "warn", "error"].forEach((method) => console[method](method)),
};

export default ({ ending }) => endings[ending]();
