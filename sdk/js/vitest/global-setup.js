// @ts-check
// Provides the node of a test run: a temporary one, unless ORAMA_TEST_API_URL names another.
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cliEnvironment } from "./cli-environment.js";

/** @typedef {{ url: string, adminToken: string }} TestNode */

const START_TIMEOUT_MS = 60_000;
/**
 * Runs the node until stdin closes, which also happens if Vitest is killed. Only the node keeps stdout and stderr open,
 * so they end if it exits.
 */
const SUPERVISOR = `
  "$1" dev --data-dir "$2/data" --http-addr 127.0.0.1:0 --metrics-addr 127.0.0.1:0 --console-addr off </dev/null &
  exec >/dev/null 2>&1
  read -r line
  kill -KILL $!
  wait
  rm -rf "$2"`;

/** @param {string} binary */
async function startNode(binary) {
  const directory = await mkdtemp(join(tmpdir(), "orama-vitest-"));
  const adminToken = randomUUID();
  const supervisor = spawn("sh", ["-c", SUPERVISOR, "sh", binary, directory], {
    cwd: directory,
    env: cliEnvironment(directory, { ORAMA_ADMIN_TOKEN: adminToken }),
    // Ctrl-C must not end the shell before it has cleaned up.
    detached: true,
  });
  const exited = once(supervisor, "exit");
  async function stop() {
    supervisor.stdin.end();
    await exited;
  }
  const timer = setTimeout(stop, START_TIMEOUT_MS);
  let output = "";
  /** @type {string | undefined} */
  const url = await new Promise((resolve) => {
    const collect = (/** @type {Buffer} */ chunk) => {
      output += chunk;
      const found = /^ +URL +(\S+)\n/m.exec(output);
      if (found) resolve(found[1]);
    };
    supervisor.stdout.on("data", collect);
    supervisor.stderr.on("data", collect).on("end", () => resolve(undefined));
  });
  clearTimeout(timer);
  // The streams keep flowing, so the node never blocks on its log.
  supervisor.stdout.removeAllListeners("data");
  supervisor.stderr.removeAllListeners("data");
  if (url) return { url, adminToken, stop };
  await stop();
  throw new Error(`the temporary Orama node did not start:\n${output}`);
}

/** @param {import("vitest/node").TestProject} project */
export default async function setup(project) {
  const { ORAMA_TEST_API_URL: named, ORAMA_TEST_ADMIN_TOKEN: namedToken } = process.env;
  if (named) {
    if (!namedToken) throw new Error("ORAMA_TEST_API_URL needs that node's admin token in ORAMA_TEST_ADMIN_TOKEN");
    project.provide("oramaNode", { url: named.replace(/\/+$/, ""), adminToken: namedToken });
    return;
  }
  const { url, adminToken, stop } = await startNode(project.getProvidedContext().oramaSettings.binary);
  project.provide("oramaNode", { url, adminToken });
  return stop;
}
