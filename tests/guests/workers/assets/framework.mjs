// Visits a built starter of ../frameworks/ on Miniflare and on Orama. Usage: node framework.mjs ORAMA PROJECT
import { deepStrictEqual, equal, match } from "node:assert/strict";
import { ORAMA, onWorkerd, orama } from "../stacks/harness.mjs";
import { checkSession } from "../stacks/session.mjs";
import { HOST, send } from "./client.mjs";

const project = process.argv[3];

/** Returns the responses that a visitor gets. @param {string} server */
async function visit(server) {
  const seen = [];
  const open = async (path, expectedStatus, options = {}) => {
    const response = await send(server, { path, ...options, headers: { accept: "text/html", ...options.headers } });
    const { status, headers, body } = response;
    seen.push([path, status, body, headers["content-type"]?.split(";")[0], headers.location, headers["cache-control"]]);
    if (status === 307) return open(headers.location, expectedStatus);
    equal(status, expectedStatus, `${server}${path} returned ${status}: ${body}`);
    return response;
  };
  const { body: page } = await open("/", 200);
  match(page, /<h1>Hello, stranger</);
  const headers = { origin: `http://${HOST}`, "content-type": "application/x-www-form-urlencoded" };
  const posted = await open(/action="(.*?)"/.exec(page)[1], 303, { method: "POST", headers, body: "name=Zo%C3%AB" });
  const cookie = posted.headers["set-cookie"][0].split(";")[0];
  match((await open("/", 200, { headers: { cookie } })).body, /<h1>Hello, Zoë</);
  match((await open("/about", 200)).body, /<h1>About</);
  match((await open("/robots.txt", 200)).body, /^User-agent/);
  for (const script of new Set(page.match(/(?<="\.?)\/[^"]+\.js(?=")/g))) await open(script, 200);
  for (const path of ["/missing", "/_worker.js"]) await open(path, 404);
  await checkSession(server);
  return seen;
}

// The adapter of Astro always declares an Images binding.
const skip = project.endsWith("astro") ? ["--skip-unsupported"] : [];
orama(project, "function", "deploy", ...skip);
deepStrictEqual(await visit(ORAMA), await onWorkerd(project, visit));
