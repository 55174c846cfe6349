import { deepStrictEqual, match, throws } from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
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
const { status, error } = await getJson(ORAMA, "/branches");
deepStrictEqual(status, "errored");
match(error.message, /step "quote" is called again/);
const logs = () => orama(dir, "function", "logs", "app", "--limit", "500");
throws(() => start("other", { $clone: ["Promise", ["Function", "globalThis.marker = 1"]] }), /unknown class/);
match(start("flow", { run: "stays" }), /^3$/m);

// A cancel ends the invocation of a short wait.
orama(dir, "workflow", "start", "app", "--id=flow:naps", '--data={"workflow": "flow", "params": {"run": "naps"}}');
while (!/nap +sleep/.test(orama(dir, "workflow", "show", "flow:naps"))) await setTimeout(100);
orama(dir, "workflow", "cancel", "flow:naps");
while (!logs().includes("workflow run flow:naps")) await setTimeout(100);
