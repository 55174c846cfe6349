// Pure functions must give the results of the Node.js that runs this, and the reference must list exactly the exports
// that only workerd has. With ORAMA_GOLDEN=write, this updates that list.
import { deepStrictEqual, equal } from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { fromRoot, getJson, ORAMA, onWorkerd, orama, project } from "./harness.mjs";
import { probe } from "./node-modules/probes.mjs";

const dir = project("node-modules", "npm");
orama(dir, "deploy");
const results = await getJson(ORAMA, "/probes");
const ours = await getJson(ORAMA, "/");
const theirs = await onWorkerd(dir, (server) => getJson(server, "/"));

const rows = Object.entries(theirs).flatMap(([module, names]) => {
  const lacking = names.filter((name) => !ours[module].includes(name)).sort();
  return lacking.length > 0 ? `| \`${module}\` | ${lacking.map((name) => `\`${name}\``).join(", ")} |\n` : [];
});
const page = fromRoot("docs/reference/node-modules.md");
const text = readFileSync(page, "utf8");
const current = text.replace(/(?<=\| Module \| Exports that only workerd has \|\n.*\n)(\|.*\n)*/, rows.join(""));
if (process.env.ORAMA_GOLDEN === "write") writeFileSync(page, current);
else equal(text, current);

// Node.js 24 writes these two keys differently from earlier versions.
const normal = (result) => result.replace(/\[(Symbol\([\w.]+\)|byteLength)\]:/g, "$1:");
const different = Object.entries(await probe()).filter(
  ([name, expected]) => normal(results[name]) !== normal(expected),
);
for (const [name, expected] of different) console.log(`${name}\n  Node.js: ${expected}\n  Orama:   ${results[name]}`);
deepStrictEqual(different.length, 0);
