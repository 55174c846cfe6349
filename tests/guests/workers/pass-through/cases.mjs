// Checks that bodies pass through worker.js whole, or fail.
//
//   node cases.mjs workerd
//   node cases.mjs direct|nginx|caddy URL_OF_THE_WORKER
import { deepStrictEqual as equal, ok, rejects } from "node:assert";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";

let [, , server, base] = process.argv;
const TEXT = "0123456789".repeat(20_000);
const MEMBERS = Buffer.concat([gzipSync(TEXT), gzipSync("second")]);
const UPLOAD = Buffer.alloc(12e6);
const GZIP = { "accept-encoding": "gzip, deflate, br, zstd" };
const CHUNKED = { "transfer-encoding": "chunked" };

const origin = http.createServer(async (request, response) => {
  const { url, method, headers } = request;
  const body = Buffer.concat(await request.toArray());
  const send = (status, content, more) =>
    response.writeHead(status, { "content-length": content.length, ...more }).end(content);
  const compressed = { "content-encoding": "gzip" };
  origin.emit("path", url);
  if (url === "/echo") send(200, `${method} ${body}`);
  else if (url === "/cut") send(200, MEMBERS.subarray(0, -10), compressed);
  else if (url === "/stored" && headers.range) send(206, MEMBERS.subarray(5, 10), compressed);
  else if (url === "/stored" || headers["accept-encoding"]?.includes("gzip")) send(200, MEMBERS, compressed);
  else if (headers.range) send(206, TEXT.slice(5, 10));
  else send(200, TEXT);
});
await once(origin.listen(0, "127.0.0.1"), "listening");
const ORIGIN = `http://127.0.0.1:${origin.address().port}`;

function open(path, headers, method) {
  const { request, Agent } = base.startsWith("https") ? https : http;
  return request(`${base}/${path}`, { method, headers, agent: new Agent({ keepAlive: true }) });
}

async function send(path, headers = {}, body = undefined, method = body === undefined ? "GET" : "POST") {
  const [response] = await once(
    open(path, headers, method)
      .on("error", () => {})
      .end(body),
    "response",
  );
  const bytes = Buffer.concat(await response.toArray());
  return { status: response.statusCode, headers: response.headers, bytes, text: `${bytes}`.trim() };
}

const cases = {
  async "all members of a gzip body are read"() {
    for (const route of ["read", "readService"])
      ok((await send(`${route}?${ORIGIN}/stored`, GZIP)).text === `${TEXT}second`, route);
  },
  async "a gzip body that breaks off fails"() {
    equal((await send(`read?${ORIGIN}/cut`)).status, 500);
  },
  async "a relayed body stays as it is"() {
    for (const route of ["relay", "copy"]) {
      const { bytes, headers } = await send(`${route}?${ORIGIN}`, GZIP);
      equal([headers["content-encoding"], headers["content-length"]], ["gzip", `${MEMBERS.length}`]);
      ok(bytes.equals(MEMBERS));
      const plain = await send(`${route}?${ORIGIN}`, { "accept-encoding": "identity" });
      equal(plain.headers["content-length"], `${TEXT.length}`);
      ok(plain.text === TEXT);
    }
  },
  async "a relayed range stays as it is"() {
    const { status, text } = await send(`relay?${ORIGIN}`, { range: "bytes=5-9" });
    equal([status, text.slice(0, 20)], [206, "56789"]);
    const { bytes, headers } = await send(`relay?${ORIGIN}/stored`, { range: "bytes=5-9", ...GZIP });
    equal([bytes, headers["content-encoding"]], [MEMBERS.subarray(5, 10), "gzip"]);
  },
  async "a large response is sent"() {
    for (const route of ["bytes", "text", "blob", "object?bytes", "service?bytes"])
      ok((await send(route)).bytes.equals(Buffer.alloc(12 << 20, "a")), route);
  },
  async "an empty POST has a body"() {
    for (const route of ["count", "object?count", "service?count"])
      for (const headers of [{}, CHUNKED]) equal((await send(route, headers, "")).text, "0", route);
  },
  async "a GET with a body is passed on"() {
    const get = async (route) => (await send(route, { "content-length": 2 }, "hi", "GET")).text;
    for (const route of ["relay", "copy"]) equal(await get(`${route}?${ORIGIN}/echo`), "GET hi");
    for (const route of ["object", "service"]) equal(await get(`${route}?buffer`), "2");
  },
  async "an upload arrives after a line of progress"() {
    for (const headers of [{}, CHUNKED]) equal((await send("progress?1", headers, UPLOAD)).text, `${UPLOAD.length}`);
  },
  async "an upload arrives after a long response"() {
    equal((await send("progress?200000", CHUNKED, UPLOAD)).text, `${UPLOAD.length}`);
  },
  async "a chunked upload is stored"() {
    equal((await send("store", CHUNKED, UPLOAD)).text, `${UPLOAD.length}`);
  },
  async "an upload that breaks off fails"() {
    for (const route of ["watch", "object?watch", "service?watch"]) {
      const request = open(`${route}?${ORIGIN}`, CHUNKED, "POST").on("error", () => {});
      request.write(UPLOAD.subarray(0, 2e6));
      equal(await once(origin, "path"), ["/reading"]);
      request.destroy();
      equal(await once(origin, "path"), ["/failed"], route);
    }
  },
  "an aborted response fails": () => rejects(send("abort")),
  async "a body that does not fit into its callee gets 413"() {
    for (const route of ["object", "service"])
      equal((await send(`${route}?buffer`, {}, Buffer.alloc(90e6, "a"))).status, 413, route);
  },
};

// workerd has no memory limit, needs a length for R2, and ends a failed stream as if it were complete. The manual names
// the proxies' faults.
const SKIPPED = {
  direct: /^$/,
  workerd: /413|is stored|upload that breaks|aborted response/,
  nginx: /after a long response/,
  caddy: /aborted response/,
};

let miniflare;
if (server === "workerd") {
  const { Miniflare } = createRequire(new URL("../../../../.build/npm/", import.meta.url))("miniflare");
  miniflare = new Miniflare({
    name: "relay",
    scriptPath: fileURLToPath(new URL("worker.js", import.meta.url)),
    modulesRoot: fileURLToPath(new URL(".", import.meta.url)),
    modules: true,
    compatibilityDate: "2025-06-01",
    durableObjects: { STORE: "Store" },
    serviceBindings: { SELF: "relay" },
    host: "127.0.0.1",
    // Miniflare's own entry point would compress the responses.
    unsafeDirectSockets: [{ host: "127.0.0.1" }],
    cf: false,
    telemetry: { enabled: false },
  });
  base = (await miniflare.unsafeGetDirectURL()).origin;
}
for (const [name, check] of Object.entries(cases)) {
  if (SKIPPED[server].test(name)) continue;
  try {
    await check();
    console.log(`${server}: ${name}`);
  } catch (error) {
    process.exitCode = 1;
    console.log(`${server}: ${name}: FAILED: ${error.message}`);
  }
}
await miniflare?.dispose();
process.exit();
