// Deploys what Wrangler builds from cloudflare.config.ts.
import { deepStrictEqual, equal, match, throws } from "node:assert/strict";
import { send } from "../assets/client.mjs";
import { getJson, ORAMA, orama, project, wrangler } from "./harness.mjs";

const dir = project("new-config", "wrangler");
const build = (...flags) =>
  wrangler(dir, "build", "--experimental-new-config", "--experimental-cf-build-output", ...flags);
throws(() => orama(dir, "deploy"), /--experimental-cf-build-output/);
build();
throws(() => orama(dir, "deploy"), /secrets are not set: TOKEN/);
orama(dir, "secrets", "set", "TOKEN", "set");
orama(dir, "deploy");
deepStrictEqual(await getJson(ORAMA, "/api"), [{ keptAsIs: "" }, "set", [1, 2], "asset\n", ".b"]);
equal((await send(ORAMA, { path: "/page.txt" })).body, "asset\n");
match(orama(dir, "function", "triggers", "list", "app"), /0 3 \* \* \*/);
build("--env=more");
throws(() => orama(dir, "deploy"), /BROWSER \(browser\).*INDEX \(vectorize\): use vector search/s);
