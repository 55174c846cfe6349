import { deepStrictEqual, match, throws } from "node:assert/strict";
import { getJson, ORAMA, onWorkerd, orama, project } from "./harness.mjs";

const dir = project("workflows", "npm");
orama(dir, "deploy");
const visit = (server) => getJson(server, "/");
deepStrictEqual(...(await Promise.all([visit(ORAMA), onWorkerd(dir, visit)])));
for (const message of await getJson(ORAMA, "/lacking")) match(message, /is not available on Orama/);
match(orama(dir, "workflow", "show", "flow:retries"), /linear #attempt 3/);
const start = (workflow, params) =>
  orama(dir, "workflow", "start", "app", "--wait", "--data", JSON.stringify({ workflow, params }));
match(start("other", "by hand"), /by hand/);
throws(() => start("flow", { run: "branches" }), /"invoice"/);
throws(() => start("other", { $clone: ["Promise", ["Function", "globalThis.marker = 1"]] }), /unknown class/);
