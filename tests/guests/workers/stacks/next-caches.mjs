// What a deploy does for OpenNext's caches, on a small project with the layout of its output.
import { deepStrictEqual, equal, match } from "node:assert/strict";
import { hash } from "node:crypto";
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { send } from "../assets/client.mjs";
import { ORAMA, orama, project } from "./harness.mjs";

const dir = project("next-caches", "npm");
const PRIVATE = "cdn-cgi/_next_cache/b1/index.cache";
for (const file of ["cloudflare/init.js", "cache/b1/index.cache", "cache/b1/blog.cache", `assets/${PRIVATE}`]) {
  mkdirSync(dirname(`${dir}/.open-next/${file}`), { recursive: true });
  writeFileSync(`${dir}/.open-next/${file}`, "built");
}
renameSync(`${dir}/worker.js`, `${dir}/.open-next/worker.js`);
const stores = [
  ["r2", "NEXT_INC_CACHE_R2_BUCKET", "incremental-cache"],
  ["kv", "NEXT_INC_CACHE_KV", "own"],
];
const onEach = (command, page, ...rest) =>
  stores.map(([kind, binding, prefix]) =>
    orama(dir, kind, command, binding, `${prefix}/b1/${hash("sha256", page)}.cache`, ...rest),
  );

onEach("put", "/blog", "revalidated");
orama(dir, "deploy");
deepStrictEqual(onEach("get", "/index"), ["built", "built"]);
deepStrictEqual(onEach("get", "/blog"), ["revalidated", "revalidated"]);
const revalidate = () => orama(dir, "db", "exec", "INSERT INTO revalidations VALUES ('a', 1, 1, NULL), ('a', 2, 2, 3)");
revalidate();
orama(dir, "db", "exec", "ALTER TABLE revalidations DROP COLUMN expire");
orama(dir, "function", "deploy", "--no-build");
revalidate();
match(orama(dir, "db", "query", "SELECT 'rows: ' || count(*) FROM revalidations"), /rows: 1/);

equal((await send(ORAMA, { path: "/" })).body, "built over http");
for (const path of [`/${PRIVATE}`, `/x/..//${PRIVATE.replaceAll("_", "%5f")}`])
  equal((await send(ORAMA, { path })).status, 404);
