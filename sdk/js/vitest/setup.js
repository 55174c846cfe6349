// @ts-check
// Runs before each test file: creates its namespace, applies the migrations, and deletes the namespace afterwards.
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, inject } from "vitest";
import { Request as RuntimeRequest } from "../runtime/request.js";
import { request } from "./blocking-request.js";
import { cliEnvironment } from "./cli-environment.js";
import { invocation } from "./native.js";
import { settled } from "./test.js";

// Tests pass the `Request` of Node.js to a binding's `fetch`, which would otherwise take it for a URL.
Object.defineProperty(RuntimeRequest, Symbol.hasInstance, {
  value: (/** @type {any} */ value) =>
    value instanceof Request || Object.prototype.isPrototypeOf.call(RuntimeRequest.prototype, value),
  configurable: true,
});

const { binary, directory, vars, hasMigrations, migrations } = inject("oramaSettings");
const { url, adminToken } = inject("oramaNode");
const namespace = `vitest-${randomUUID().slice(0, 13)}`;
const namespaces = `${url}/v1/admin/namespaces`;
const deleteNamespace = () => void request("DELETE", `${namespaces}/${namespace}`, adminToken);

/** @param {string} key */
function migrate(key) {
  const home = mkdtempSync(join(tmpdir(), "orama-vitest-"));
  const env = cliEnvironment(home, { ORAMA_API_URL: url, ORAMA_TOKEN: key });
  try {
    execFileSync(binary, ["db", "migrate", "--for-tests", ...(migrations ? [migrations] : [])], {
      cwd: directory,
      env,
      stdio: "pipe",
    });
  } catch (error) {
    deleteNamespace();
    throw error;
  } finally {
    rmSync(home, { recursive: true });
  }
}

const { api_key: key } = request("POST", namespaces, adminToken, { name: namespace });
if (hasMigrations || migrations) migrate(key);
Object.assign(invocation, { url, key, vars: { ...vars }, secrets: {}, caller: undefined });

afterEach(settled);
afterAll(deleteNamespace);
