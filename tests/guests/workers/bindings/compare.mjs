// Runs the cases in cases/ on Miniflare and on Orama, and requires equal results. A case that throws fails.
//
//   node compare.mjs ORAMA INVOKE_URL [AREA[:PART_OF_A_NAME]...]
//   node compare.mjs --print [AREA[:PART_OF_A_NAME]...]            only prints Miniflare's results
//
// ORAMA is the CLI, and INVOKE_URL is the URL of the functions of its namespace, which must be empty.
// A case is `async (env, ctx, seed) => jsonValue`. If its name has "generated", it runs with ORAMA_TEST_ROUNDS seeds.
import { deepStrictEqual, ok } from "node:assert";
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, parse } from "node:path";
import { fileURLToPath } from "node:url";
import "./keep-alive.mjs";

const filters = process.argv.slice(2);
const orama = filters.shift();
const invokeUrl = orama === "--print" ? undefined : filters.shift();
const { ORAMA_TEST_SEED = "1", ORAMA_TEST_ROUNDS = "1" } = process.env;
const here = fileURLToPath(new URL(".", import.meta.url));
const packages = join(here, "../../../../.build/npm/node_modules");
const require = createRequire(packages);
/** These areas run only if they are named, because a project with Durable Objects gets another engine. */
const isDurable = (area) => area.startsWith("durable_") || area === "services";
const allAreas = readdirSync(join(here, "cases")).map((file) => parse(file).name);
const defaultAreas = allAreas.filter((area) => !isDurable(area));
const chosen = (filters.length > 0 ? filters : defaultAreas).map((filter) => filter.split(":"));

/** Writes the project with the chosen areas, and returns its configuration. @param {string} dir */
function writeProject(dir) {
  const areas = [...new Set(chosen.map(([area]) => area))];
  const config = JSON.parse(readFileSync(join(here, "wrangler.json"), "utf8"));
  for (const section of ["assets", "queues", "services"]) if (!areas.includes(section)) delete config[section];
  const imports = areas.map((area) => `import * as ${area} from "./cases/${area}.js";\n`).join("");
  let entry = `${imports}import { workerOf } from "./worker.js";\nexport default workerOf({ ${areas} });`;
  if (areas.some(isDurable)) entry += `\nexport { Plain, Probe } from "./durable-objects.js";`;
  else for (const section of ["durable_objects", "migrations"]) delete config[section];
  if (config.services) entry += `\nexport { Named, WithoutFetch, plain } from "./entrypoints.js";`;
  cpSync(here, dir, { recursive: true });
  symlinkSync(packages, join(dir, "node_modules"));
  writeFileSync(join(dir, config.main), entry);
  writeFileSync(join(dir, "wrangler.json"), JSON.stringify(config));
  return config;
}

/** @param {string} dir @param {any} config */
function startMiniflare(dir, config) {
  const { Miniflare, Response } = require("miniflare");
  const byBinding = (list, key) => Object.fromEntries(list.map((item) => [item.binding, item[key]]));
  const consumer = (item) => ({
    maxBatchSize: item.max_batch_size,
    maxBatchTimeout: item.max_batch_timeout,
    maxRetries: item.max_retries,
    deadLetterQueue: item.dead_letter_queue,
  });
  return new Miniflare({
    name: config.name,
    scriptPath: join(dir, config.main),
    modules: true,
    modulesRoot: dir,
    modulesRules: [{ type: "ESModule", include: ["**/*.js"] }],
    compatibilityDate: config.compatibility_date,
    // Errors that cross an RPC call keep their own fields.
    compatibilityFlags: config.durable_objects ? ["enhanced_error_serialization"] : [],
    kvNamespaces: byBinding(config.kv_namespaces, "id"),
    r2Buckets: byBinding(config.r2_buckets, "bucket_name"),
    d1Databases: byBinding(config.d1_databases, "database_id"),
    durableObjects: Object.fromEntries(
      config.durable_objects?.bindings.map((item) => [item.name, { className: item.class_name, useSQLite: true }]) ??
        [],
    ),
    serviceBindings: Object.fromEntries(
      config.services?.map(({ binding, service, ...options }) => [binding, { name: service, ...options }]) ?? [],
    ),
    queueProducers: byBinding(config.queues?.producers ?? [], "queue"),
    queueConsumers: Object.fromEntries(config.queues?.consumers.map((item) => [item.queue, consumer(item)]) ?? []),
    assets: config.assets && {
      directory: join(dir, config.assets.directory),
      binding: config.assets.binding,
      routerConfig: { has_user_worker: true, invoke_user_worker_ahead_of_assets: true },
      assetConfig: { html_handling: config.assets.html_handling, not_found_handling: config.assets.not_found_handling },
    },
    host: "127.0.0.1",
    // Otherwise Miniflare downloads sample request metadata.
    cf: false,
    telemetry: { enabled: false },
    outboundService: () => new Response("the cases must not use the network", { status: 502 }),
  });
}

/** @param {string} url @param {Record<string, string>} [query] */
async function call(url, query) {
  const response = await fetch(`${url}/run?${new URLSearchParams(query)}`, { headers: { connection: "close" } });
  const text = await response.text();
  ok(response.ok, `${url} returned ${response.status}: ${text}`);
  return JSON.parse(text);
}

/** Compares lists item by item, so that a failure shows only what differs. @param {any} actual @param {any} expected */
function compare(actual, expected) {
  if (!Array.isArray(expected) || actual?.length !== expected.length) return deepStrictEqual(actual, expected);
  const differences = expected.flatMap((item, at) => {
    try {
      deepStrictEqual(actual[at], item);
      return [];
    } catch {
      return `\nitem ${at}\n  Miniflare: ${JSON.stringify(item)}\n  Orama:     ${JSON.stringify(actual[at])}`;
    }
  });
  ok(differences.length === 0, differences.slice(0, 10).join(""));
}

const dir = mkdtempSync(join(tmpdir(), "orama-bindings-"));
let miniflare;
try {
  const config = writeProject(dir);
  if (invokeUrl) execFileSync(orama, ["function", "deploy", dir]);
  miniflare = startMiniflare(dir, config);
  const { origin } = await miniflare.ready;
  const isChosen = (name) => chosen.some(([area, part = ""]) => name.startsWith(`${area}:`) && name.includes(part));
  const names = (await call(origin)).filter(isChosen);
  ok(names.length > 0, "no case matches");
  for (const name of names) {
    const startedAt = Date.now();
    try {
      for (let round = 0; round < (name.includes("generated") ? Number(ORAMA_TEST_ROUNDS) : 1); round++) {
        const query = { case: name, seed: `${BigInt.asUintN(32, BigInt(ORAMA_TEST_SEED) + BigInt(round))}` };
        const expected = await call(origin, query);
        if (invokeUrl) compare(await call(`${invokeUrl}/${config.name}`, query), expected);
        else console.log(`${name}: ${JSON.stringify(expected)}`);
      }
      if (invokeUrl) console.log(`${name}: same result in ${Date.now() - startedAt} ms`);
    } catch (error) {
      process.exitCode = 1;
      console.log(`${name}: FAILED: ${error.message}`);
    }
  }
} finally {
  rmSync(dir, { recursive: true });
  await miniflare?.dispose();
}
