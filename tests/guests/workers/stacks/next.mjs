// The built application of ../frameworks/next, whose path is the argument.
import { deepStrictEqual, equal } from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { send } from "../assets/client.mjs";
import { ORAMA, onWorkerd, orama } from "./harness.mjs";
import { checkSession } from "./session.mjs";

async function visit(server) {
  const heading = async (path) => /<h1>(.*?)</.exec((await send(server, { path })).body)[1];
  const until = async (holds) => {
    while (!(await holds())) await setTimeout(200);
  };
  /** The page is random, so two equal responses come from the cache. */
  async function cached(path) {
    let text;
    await until(async () => (text = await heading(path)) === (await heading(path)));
    return text;
  }
  equal(await heading("/"), "Hello, stranger");
  const timed = await cached("/timed");
  await until(async () => (await heading("/timed")) !== timed);
  const onDemand = await cached("/cached");
  equal((await send(server, { path: "/api/notes", method: "POST", body: "é" })).status, 204);
  await until(async () => (await heading("/cached")) !== onDemand);

  await checkSession(server);

  const seen = [];
  for (const path of [
    "/",
    "/about",
    "/old",
    "/alias",
    "/legacy?word=%3Cb",
    "/api/notes",
    "/posts/first",
    "/posts/other",
    "/robots.txt",
    "/_next/image?url=/dot.gif&w=64&q=75",
    "/missing",
  ]) {
    const { status, headers, body } = await send(server, { path, headers: { cookie: "name=Zo%C3%AB" } });
    // The order of React's inline scripts depends on timing.
    seen.push([
      path,
      status,
      body.replace(/<script>.*?<\/script>/gs, ""),
      body && headers["content-type"],
      headers["x-middleware"],
    ]);
  }
  return seen;
}

const dir = process.argv[3];
writeFileSync(`${dir}/.open-next/assets/dot.gif`, "GIF89a".padEnd(300_000));
orama(dir, "secrets", "set", "TOKEN", "set");
orama(dir, "deploy");
equal((await send(ORAMA, { path: "/cached" })).headers["x-nextjs-cache"], "HIT");
deepStrictEqual(await visit(ORAMA), await onWorkerd(dir, visit, "--var=TOKEN:set"));
