import { deepStrictEqual, match } from "node:assert/strict";
import { getJson, ORAMA, onWorkerd, orama, project } from "./harness.mjs";

const dir = project("workflows", "npm");
orama(dir, "deploy");
const visit = (server) => getJson(server, "/");
deepStrictEqual(...(await Promise.all([visit(ORAMA), onWorkerd(dir, visit)])));
for (const message of await getJson(ORAMA, "/lacking")) match(message, /is not available on Orama/);
match(orama(dir, "workflow", "show", "flow:retries"), /linear #attempt 3/);
match(
  orama(dir, "workflow", "start", "app", "--wait", "--data", '{"workflow": "other", "params": "by hand"}'),
  /by hand/,
);
