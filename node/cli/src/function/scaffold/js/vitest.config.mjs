// Resolves "orama" in tests, and gives each test file a fresh namespace on a temporary node.
import { execFileSync } from "node:child_process";
import { pathToFileURL } from "node:url";

// The CLI provides the plugin, so it always matches the installed version. ORAMA_BIN is the CLI's path, if not on PATH.
const cli = process.env.ORAMA_BIN ?? "orama";
const project = JSON.parse(execFileSync(cli, ["function", "vitest-plugin", import.meta.dirname], { encoding: "utf8" }));
const { default: orama } = await import(pathToFileURL(project.plugin).href);

export default { plugins: [orama(project)] };
