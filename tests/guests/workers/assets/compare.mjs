// Generates sites and requests, and requires the same responses from Miniflare and Orama, both from the gateway and
// through `env.ASSETS`. Usage: node compare.mjs ORAMA NUMBER_OF_SITES, in an empty directory.
import { execFileSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, resolve } from "node:path";
import { generator } from "../bindings/helpers.js";
import { send } from "./client.mjs";
import "../bindings/keep-alive.mjs";

const { Miniflare } = createRequire(new URL("../../../../.build/npm/", import.meta.url))("miniflare");
const [orama, sites] = process.argv.slice(2);
const { below, pick } = generator(Number(BigInt.asUintN(32, BigInt(process.env.ORAMA_TEST_SEED))));

const WORKER = `export default {
  fetch(request, env) {
    const path = request.headers.get("x-asset");
    return path ? env.FILES.fetch(new Request("http://any.example" + path, request)) : new Response("worker");
  },
};`;
const HTML = ["auto-trailing-slash", "force-trailing-slash", "drop-trailing-slash", "none"];
const NOT_FOUND = ["single-page-application", "404-page", "none"];
const PATTERNS = ["/binding", "/a/*", "/*c*.html", "!/a/b*", "!/*.css"];
const PAGES = ["/a", "/a/b", "/c", "/é x", "/@me"];
const REDIRECTS = `/old /a 301
/old/:name /a/:name?from=old
/c.css /a.css 308
/away/* https://other.example/:splat 303
/alias /a.css 200
/gone /a.css 404
/~:user /users/:user 301
/u/@:user /users/:user_old?name=:user 301
/v:major.:minor/* /docs/:minor/:major/:splat
/files/*/:name.:type /:type/:name/:splat 307
/this line is not valid
/* /index.html 200`;
const HEADERS = `/*
  X-Rule: all
https://:name.pages.dev/*
  X-Rule: preview
/a/*
  X-Rule: folder
  Cache-Control: max-age=60
/c
  ! X-Rule
/u/@:user
  X-Rule: user :user
/files/*/:name.pdf
  X-Rule: :name in :splat`;
const CAPTURED = ["ada", "a%2Fb", "a%2fb%20c", "a+b&c=d,e:f", "%C3%A9", "100%25", "a.b.c", "a/b", "a//b", ""];
/** Requests for the rules with placeholders, and for files that `.assetsignore` may exclude. */
const FIXED_PATHS = CAPTURED.flatMap((text) => [
  `/~${text}`,
  `/u/@${text}`,
  `/v1.2.3/${text}`,
  `/files/x/${text}/${text}.pdf`,
  `/old/${text}`,
]);
const PRIVATE = ["/Drafts/plan.txt", "/Salaries.XLSX", "/Plan-B.txt", "/ÜBER.txt", "/{x}.txt", "/notes/Top.txt"];
FIXED_PATHS.push(...PRIVATE.map(encodeURI));

/** Writes a project, and returns Miniflare's options for it. @param {number} index */
function writeSite(index) {
  const first = [false, PATTERNS, false, PATTERNS, true][index % 5];
  const handling = { html_handling: HTML[index % 4], not_found_handling: NOT_FOUND[index % 3] };
  const compatibility_date = index % 10 === 2 ? "2025-03-31" : "2025-04-01";
  const assets = { directory: "dist", binding: "FILES", run_worker_first: first, ...handling };
  const files = {
    "wrangler.json": JSON.stringify({ name: "app", main: "index.js", compatibility_date, assets }),
    "index.js": WORKER,
    "dist/_redirects": REDIRECTS,
    "dist/_headers": HEADERS,
    "dist/.assetsignore": "b.css\n_headers\n_redirects\ndrafts/\n*.xlsx\nplan-*\n!PLAN-b.*\nüber.*\n{x}.txt\n/TOP.txt",
  };
  const names = PAGES.flatMap((page) => [`${page}.html`, `${page}/index.html`, `${page}.css`]);
  const chosen = [...names, "/404.html", "/a/404.html"].filter(() => below(2));
  for (const name of [...chosen, ...PRIVATE, "/a.css", ...(below(5) ? ["/index.html"] : [])])
    files[`dist${name}`] = name;
  const dir = resolve(`site-${index}`);
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(`${dir}/${name}`), { recursive: true });
    writeFileSync(`${dir}/${name}`, content);
  }
  console.log(`site ${index}: ${JSON.stringify(assets)} ${chosen}`);
  const static_routing = {
    user_worker: PATTERNS.filter((pattern) => pattern[0] === "/"),
    asset_worker: PATTERNS.filter((pattern) => pattern[0] === "!").map((pattern) => pattern.slice(1)),
  };
  const order = first === PATTERNS ? { static_routing } : { invoke_user_worker_ahead_of_assets: first };
  return {
    script: WORKER,
    modules: true,
    compatibilityDate: compatibility_date,
    assets: {
      directory: `${dir}/dist`,
      binding: "FILES",
      routerConfig: { has_user_worker: true, ...order },
      assetConfig: handling,
    },
  };
}

function generateRequest() {
  const other = pick("", "/none", "/old", "/old/b", "/away", "/alias", "/gone", "/_headers", "/a//b");
  const ending = pick("", "", "/", ".html", "/index", "/index.html", ".css", "/none");
  const encoded = encodeURI(pick(...PAGES, other, other, other) + ending).replace("@", pick("@", "%40"));
  const path = encoded.replace(/^\/?/, "/") + pick("", "", "?q=1");
  const method = pick("GET", "GET", "GET", "GET", "HEAD", "POST");
  if (below(3) === 0) return { method, path: "/binding", headers: { "x-asset": path } };
  return { method, path, headers: { "sec-fetch-mode": pick("navigate", "cors") } };
}

/** @param {string} server @param {any} request */
async function observe(server, request) {
  const { status, headers, body } = await send(server, request);
  const type = headers["content-type"]?.split(";")[0];
  return JSON.stringify([status, body, type, headers.location, headers["cache-control"], headers["x-rule"]]);
}

for (let index = 0; index < Number(sites); index++) {
  const options = writeSite(index);
  // Deploy first, because this call blocks the event loop that Miniflare needs.
  execFileSync(orama, ["function", "deploy", `site-${index}`], { stdio: "pipe", encoding: "utf8" });
  const miniflare = new Miniflare({ ...options, host: "127.0.0.1", cf: false, telemetry: { enabled: false } });
  try {
    const servers = [(await miniflare.ready).origin, process.env.ORAMA_API_URL];
    const fixed = index === 0 ? FIXED_PATHS.map((path) => ({ path })) : [];
    for (const request of [...fixed, ...Array.from({ length: 150 }, generateRequest)]) {
      const [expected, actual] = await Promise.all(servers.map((server) => observe(server, request)));
      if (actual === expected) continue;
      process.exitCode = 1;
      console.log(`${JSON.stringify(request)}\n  Miniflare: ${expected}\n  Orama:     ${actual}`);
    }
  } finally {
    await miniflare.dispose();
  }
}
