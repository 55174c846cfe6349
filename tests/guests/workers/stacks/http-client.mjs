import { deepStrictEqual } from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { getJson, ORAMA, orama, project } from "./harness.mjs";
import { probe } from "./http-client/probes.mjs";

orama(project("http-client", "npm"), "deploy");
const server = createServer(async (request, response) => {
  const { method, url, headers } = request;
  if (url === "/slow") return;
  if (url === "/moved") return response.writeHead(302, { location: "/" }).end();
  if (url === "/cut") return response.write("half", () => setTimeout(() => response.destroy(), 50));
  const seen = [method, url, headers["x-own"], headers.authorization, await text(request)];
  response.writeHead(201, { "set-cookie": ["a=1", "b=2"] }).end(JSON.stringify(seen));
});
await once(server.listen(0, "127.0.0.1"), "listening");
const { port } = server.address();
deepStrictEqual(await getJson(ORAMA, `/${port}`), await probe(port));
server.close().closeAllConnections();
