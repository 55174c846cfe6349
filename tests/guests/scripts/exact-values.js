// A value arrives whole or the call fails, in a handler and in a Durable Object. Returns the checks that do not hold.
import { DurableObject, cache, caller, db, durableObjects, sql, storage } from "orama";

const REJECTED = "INVALID_ARGUMENT";
const stored = (value) => cache.set("value", value).then(() => cache.get("value"));
const file = async (content) => new TextDecoder().decode(await storage.get(await storage.put("a", content)));

class Point {
  x = 1;
  move = () => {};
}
class Hidden {
  #x = 1;
  get x() {
    return this.#x;
  }
}
const cycle = {};
cycle.self = cycle;
const plain = {
  2: [1.5, -0, 1e21, undefined],
  'é"': "한\n\ud800😀",
  absent: undefined,
  at: new Date(0),
  n: [null, true],
};
const lossy = [new Map(), new Set(), Promise.resolve(), () => 1, NaN, new Date(NaN), new Blob([]), new Response("a")];

/** Each check has a call, and its result or the code of its error. */
const CHECKS = [
  [() => stored(plain), JSON.stringify(plain)],
  [() => stored([new Point()]), '[{"x":1}]'],
  [() => stored([new Error("internal")]), REJECTED],
  [() => stored(new Hidden()), REJECTED],
  [() => stored(caller()), () => JSON.stringify(caller())],
  [() => stored(2n ** 64n), "18446744073709551616"],
  [() => stored({ a: 2n ** 64n }), '{"a":18446744073709551616}'],
  [() => stored(cycle), "TypeError"],
  ...lossy.map((value) => [() => stored(value), REJECTED]),
  ...[...lossy, new Uint8Array(1)].map((value) => [() => stored({ a: [value] }), REJECTED]),
  [() => file(new Response("body")), "body"],
  [() => file(new Response(new Blob(["stream"]).stream())), "stream"],
  [() => file(null), REJECTED],

  [() => cache.set(7, "a").then(() => cache.get("7")), "a"],
  [() => cache.set(undefined, "v"), REJECTED],
  [() => cache.get(undefined), undefined],
  [() => cache.get("k".repeat(2000)), "PAYLOAD_TOO_LARGE"],
  [() => storage.put("a", "a").then(async (cid) => `${await Promise.all([cid, cid].map(storage.get))}`), "97,97"],
  [() => cache.set("k", "v", 60), REJECTED],
  [() => cache.set("k", "v", { ttl: 60, other: 1 }), REJECTED],
  [() => storage.put("a", "a").then((cid) => storage.url(cid, { expiresIn: 60 })), REJECTED],
  [() => cache.add("zero", 0.5), REJECTED],
  [() => cache.delete("large").then(() => cache.add("large", 2n ** 62n + 1n)), 2n ** 62n + 1n],
  // In an object, all of these calls run before any result is seen.
  [
    async () => {
      await cache.set("word", "a");
      const calls = [cache.add("zero", 0), cache.add("word"), cache.add("zero", 0)];
      return `${await Promise.all(calls.map((call) => call.catch((error) => error.code)))}`;
    },
    "0,CONFLICT,0",
  ],

  [async () => (await db.first`SELECT ${1} || ${sql`${2} || ${sql("? -- note", 3)}`} || ${4} AS a`).a, "1234"],
  [async () => (await db.first`SELECT ${{ sql: "1", args: [] }} AS a`).a, '{"sql":"1","args":[]}'],
  [async () => (await db.first`SELECT ${1e20} AS a`).a, 1e20],
  [async () => (await db.first`SELECT 10-${sql`-1`} AS a`).a, 11],
  [async () => db.query`SELECT ${[sql`1`, sql`2`].join(" AND ")}`, REJECTED],
  [() => db.query("SELECT ?", sql`1`), REJECTED],
  [() => db.query`SELECT ${[sql`1`]}`, REJECTED],
  [() => db.query`SELECT ${2n ** 63n}`, REJECTED],
];

async function failures() {
  const found = [];
  for (const [call, expectation] of CHECKS) {
    const expected = typeof expectation === "function" ? expectation() : expectation;
    const result = await call().catch((error) => error.code ?? error.name);
    if (result !== expected) found.push(`${call} gave ${result}, not ${expected}`);
  }
  return found;
}

export class Checker extends DurableObject {
  failures() {
    return failures();
  }
}

export default async () => [await failures(), await durableObjects("Checker").getByName("a").failures()];
