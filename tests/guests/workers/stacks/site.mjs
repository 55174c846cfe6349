// Workers Sites with Cloudflare's handler, as a service worker and then as a module with other contents.
import { deepStrictEqual, equal, throws } from "node:assert/strict";
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { send } from "../assets/client.mjs";
import { ORAMA, onWorkerd, orama, project } from "./harness.mjs";

const SIZES = {
  "index.html": 1,
  "guarded.html": 1,
  "files/é $1.css": 1,
  "files/empty.txt": 0,
  "files/large.bin": 99_999,
  "other.txt": 1,
};

async function visit(server) {
  const seen = [];
  for (const file of ["", "missing", ...Object.keys(SIZES)]) {
    const { status, headers, body } = await send(server, { path: encodeURI(`/${file}`) });
    seen.push([file, status, body.length, body.slice(-9), body && headers["content-type"]]);
  }
  return seen;
}

const dir = project("site", "wrangler");
mkdirSync(`${dir}/public/files`, { recursive: true });
// A deploy to Cloudflare applies `exclude` beside `include`, but Miniflare does not.
writeFileSync(`${dir}/public/files/a.bak`, "old");
for (const text of ["first", "second"]) {
  if (text === "second") renameSync(`${dir}/module.js`, `${dir}/workers-site/index.js`);
  for (const [file, size] of Object.entries(SIZES)) writeFileSync(`${dir}/public/${file}`, text.repeat(size));
  orama(dir, "deploy");
  equal((await send(ORAMA, { path: "/" })).body, text);
}
equal((await send(ORAMA, { path: "/files/a.bak" })).status, 404);
deepStrictEqual(await visit(ORAMA), await onWorkerd(dir, visit));
orama(dir, "deploy", "--no-build");
writeFileSync(`${dir}/public/index.html`, "not built");
throws(() => orama(dir, "deploy", "--no-build"), /changed since the build/);
