// Runs each Worker in cases/ on workerd and on Orama, and compares the responses and the requests to the mocks.
//
//   node compare.mjs ORAMA INVOKE_URL [CASE...]
//
// ORAMA is the CLI, and INVOKE_URL is the URL of its namespace's functions. The working directory receives the
// projects, and must have the `node_modules` of package.json.
import { deepStrictEqual, ok, strictEqual } from "node:assert";
import { execFile } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { builtinModules, createRequire } from "node:module";
import { parse, resolve } from "node:path";
import { promisify } from "node:util";
import { clients } from "./clients.mjs";
import { startServices } from "./services.mjs";

const [orama, invokeUrl, ...chosen] = process.argv.slice(2);
const require = createRequire(resolve("package.json"));
const { env, received } = await startServices();

/** Leaves Node's modules to workerd, as Wrangler does. */
const workerdModules = {
  name: "workerd",
  setup(build) {
    const filter = new RegExp(`^(node:.*|cloudflare:.*|${builtinModules.join("|")})$`);
    build.onResolve({ filter }, ({ path, kind }) =>
      kind === "require-call" ? { path, namespace: "required" } : { path, external: true },
    );
    build.onLoad({ filter, namespace: "required" }, ({ path }) => ({
      contents: `import * as all from "${path}"; module.exports = all.default ?? all;`,
    }));
  },
};

/** Runs the client of a case against a URL. Also returns the time of each request. */
async function observe(name, url) {
  const times = [];
  async function call(status, path, options) {
    const start = performance.now();
    const response = await fetch(url + path, { ...options, signal: AbortSignal.timeout(120_000) });
    const body = await response.text();
    times.push(Math.round(performance.now() - start));
    strictEqual(response.status, status, `${url}${path} returned ${response.status}: ${body}`);
    return { body, headers: response.headers };
  }
  received.length = 0;
  const responses = await (clients[name]?.(call, env) ?? call(200, "/").then(({ body }) => body));
  return { result: { responses, received: [...received] }, times };
}

async function onWorkerd(name, entry) {
  const { outputFiles } = await require("esbuild").build({
    entryPoints: [entry],
    bundle: true,
    write: false,
    format: "esm",
    target: "es2024",
    keepNames: true,
    conditions: ["workerd", "worker", "browser"],
    define: { "process.env.NODE_ENV": '"production"' },
    plugins: [workerdModules],
  });
  const worker = new (require("miniflare").Miniflare)({
    modules: [{ type: "ESModule", path: "worker.js", contents: outputFiles[0].text }],
    compatibilityDate: "2026-04-01",
    compatibilityFlags: ["nodejs_compat"],
    bindings: env,
    d1Databases: ["DB"],
    host: "127.0.0.1",
    // Otherwise Miniflare downloads sample request metadata.
    cf: false,
    outboundService: { network: { allow: ["127.0.0.1/32"] } },
  });
  try {
    return await observe(name, (await worker.ready).origin);
  } finally {
    await worker.dispose();
  }
}

async function onOrama(name) {
  const settings = { name, public: true, own_auth: true, compatibility: "workers", timeout: 100, env };
  const yaml = Object.entries(settings).map(([key, value]) => `${key}: ${JSON.stringify(value)}\n`);
  writeFileSync(`${name}/function.yaml`, yaml.join(""));
  const cli = (command) => promisify(execFile)(orama, ["function", command, name]);
  await cli("deploy");
  return observe(name, `${invokeUrl}/${name}`).catch(async (error) => {
    throw new Error(`${error.message}\n${(await cli("logs")).stdout}`);
  });
}

let failures = 0;
for (const file of readdirSync(new URL("cases", import.meta.url))) {
  const { name, ext } = parse(file);
  if (chosen.length > 0 && !chosen.includes(name)) continue;
  const source = readFileSync(new URL(`cases/${file}`, import.meta.url), "utf8");
  const entry = `${name}/src/index${ext}`;
  mkdirSync(`${name}/src`, { recursive: true });
  writeFileSync(entry, source);
  try {
    const expected = await onWorkerd(name, `./${entry}`);
    const knownError = /^\/\/ Fails with "(.*)":/m.exec(source)?.[1];
    if (knownError) {
      const outcome = await onOrama(name).then(() => "it works now", String);
      ok(outcome.includes(knownError), outcome);
      console.log(`${name}: fails as documented`);
    } else {
      const actual = await onOrama(name);
      deepStrictEqual(actual.result, expected.result);
      console.log(`${name}: same result in ${actual.times} ms (workerd: ${expected.times} ms)`);
    }
  } catch (error) {
    failures++;
    console.log(`${name}: FAILED: ${error.message}`);
  }
}
process.exit(failures > 0 ? 1 : 0);
