// Runs a project on Orama and with `wrangler dev`. The scripts that use it are called as `node SCRIPT ORAMA ARGUMENT`.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, symlinkSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { send } from "../assets/client.mjs";

export const ORAMA = process.env.ORAMA_API_URL;
export const fromRoot = (path) => fileURLToPath(new URL(`../../../../${path}`, import.meta.url));
export const requirePackage = createRequire(fromRoot(".build/npm/"));
const WRANGLER = fromRoot(".build/wrangler/node_modules/wrangler/wrangler-dist/cli.js");
const env = {
  ...process.env,
  PATH: `${dirname(process.execPath)}:${process.env.PATH}`,
  XDG_CONFIG_HOME: resolve("config"),
  CLOUDFLARE_CF_FETCH_ENABLED: "false",
  WRANGLER_SEND_METRICS: "false",
  // The banner checks for a newer version.
  WRANGLER_HIDE_BANNER: "true",
};

/** Copies a project of this folder, and gives it the packages of a folder in .build/. */
export function project(name, packages) {
  const dir = resolve(name);
  cpSync(fileURLToPath(new URL(name, import.meta.url)), dir, { recursive: true });
  symlinkSync(fromRoot(`.build/${packages}/node_modules`), `${dir}/node_modules`);
  return dir;
}

export const orama = (cwd, ...args) => execFileSync(process.argv[2], args, { cwd, env, encoding: "utf8" });
export const wrangler = (cwd, ...args) => execFileSync(process.execPath, [WRANGLER, ...args], { cwd, env });

/** Returns the result of `visit` for the URL of `wrangler dev`. */
export async function onWorkerd(cwd, visit, ...args) {
  const flags = ["--local", "--ip=127.0.0.1", "--port=0", "--inspector-port=0", `--persist-to=${resolve("state")}`];
  // Its esbuild shares its stderr and ends after it. With a pipe, the script waits for both.
  const child = spawn(process.execPath, [WRANGLER, "dev", ...flags, ...args], {
    cwd,
    env,
    stdio: ["ignore", "ignore", "pipe", "ipc"],
  });
  child.stderr.pipe(process.stderr);
  try {
    const [ready] = await once(child, "message");
    return await visit(`http://127.0.0.1:${JSON.parse(ready).port}`);
  } finally {
    child.kill();
  }
}

export async function getJson(server, path) {
  const { status, body } = await send(server, { path });
  if (status !== 200) throw new Error(`${server}${path} returned ${status}: ${body}`);
  return JSON.parse(body);
}
