// Sends the same visits to worker.js on Miniflare and on Orama, and requires the same, expected pages.
//
//   node compare.mjs FUNCTION_URL TOKEN_OF_ANN TOKEN_OF_BOB
import { deepStrictEqual } from "node:assert";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import "../bindings/keep-alive.mjs";

const [orama, ann, bob] = process.argv.slice(2);
const pathOf = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const packages = pathOf("../../../../.build/npm/node_modules");
const require = createRequire(packages);

/** Each visit's text, and its token. */
const VISITS = Object.entries({ a1: ann, b1: bob, n1: null, a2: ann, n2: null });
const EXPECTED = {
  "/hono": "a1 b1 n1 a2 n1",
  "/page?vary=Authorization&control=private": "a1 b1 n1 a2 n2",
  "/page?control=public,max-age=3600": "a1 a1 a1 a1 a1",
  "/page?control=public,max-age=3600&cacheKey=1": "a1 b1 n1 a1 n1",
};

async function visit(url) {
  const pages = [];
  for (const [text, token] of VISITS) {
    const headers = { "x-text": text, connection: "close", ...(token && { authorization: `Bearer ${token}` }) };
    pages.push(await (await fetch(url, { headers })).text());
  }
  return pages.join(" ");
}

const options = {
  entryPoints: [pathOf("worker.js")],
  nodePaths: [packages],
  bundle: true,
  format: "esm",
  write: false,
};
const { Miniflare } = require("miniflare");
const miniflare = new Miniflare({
  script: require("esbuild").buildSync(options).outputFiles[0].text,
  modules: true,
  compatibilityDate: "2026-04-01",
  host: "127.0.0.1",
  // Otherwise Miniflare downloads sample request metadata.
  cf: false,
  telemetry: { enabled: false },
});
try {
  for (const base of [(await miniflare.ready).origin, orama]) {
    for (const [path, pages] of Object.entries(EXPECTED))
      deepStrictEqual([base + path, await visit(base + path)], [base + path, pages]);
  }
} finally {
  await miniflare.dispose();
}
