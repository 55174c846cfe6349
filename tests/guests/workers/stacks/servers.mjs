// The argument names a server in servers/.
import { deepStrictEqual, doesNotMatch, equal, match } from "node:assert/strict";
import { hash } from "node:crypto";
import { once } from "node:events";
import { renameSync } from "node:fs";
import { get } from "node:http";
import { text } from "node:stream/consumers";
import { createGunzip, gzipSync } from "node:zlib";
import { HOST, send } from "../assets/client.mjs";
import { ORAMA, onWorkerd, orama, project } from "./harness.mjs";

const name = process.argv[3];
const post = (path, type, body, headers) => ({
  path,
  method: "POST",
  body,
  headers: { "content-type": `application/${type}`, ...headers },
});
const REQUESTS = [
  ...["/items/%C3%A9?a=1&a=2", "/large", "/moved", "/fails", "/missing"].map((path) => ({ path })),
  { path: "/items/1", method: "HEAD" },
  post("/echo", "json", '{"é":1}'),
  post("/echo", "json", "[2]", { "transfer-encoding": "chunked" }),
  post("/echo", "json", gzipSync("[3]"), { "content-encoding": "gzip" }),
  post("/echo", "json", "{"),
  post("/upload", "octet-stream", Buffer.alloc(3_000_000, "abc")),
];
const open = async (url, encoding) =>
  (await once(get(url, { headers: { host: HOST, "accept-encoding": encoding } }), "response"))[0];

async function visit(server) {
  const seen = [];
  for (const request of REQUESTS) {
    const { status, headers, body } = await send(server, {
      ...request,
      headers: { ...request.headers, "x-plain": "1" },
    });
    const type = body && headers["content-type"];
    seen.push([
      request.path,
      status,
      body.length > 999 ? hash("sha1", body) : body,
      type,
      headers["set-cookie"],
      headers.location,
    ]);
  }
  equal(seen[0][1], 201, seen[0][2]);
  return seen;
}

const dir = project("servers", name === "http" ? "npm" : "stacks");
renameSync(`${dir}/${name}.js`, `${dir}/worker.js`);
orama(dir, "deploy");
const endless = await open(`${ORAMA}/endless`, "identity");
match(`${(await once(endless, "data"))[0]}`, /^tick/);
endless.destroy();
if (name === "express")
  equal((await text((await open(`${ORAMA}/large`, "br, gzip")).pipe(createGunzip()))).length, 3_000_000);
deepStrictEqual(await visit(ORAMA), await onWorkerd(dir, visit));
if (name === "http") {
  equal((await send(ORAMA, { path: "/logout" })).status, 204);
  let logs = "";
  while (!logs.includes("path=/logout")) logs = orama(dir, "logs");
  match(logs, /session destroyed/);
  match(logs, /after the end/);
  doesNotMatch(logs, /was rejected/);
}
