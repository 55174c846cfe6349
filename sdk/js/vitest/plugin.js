// @ts-check
// The Vitest plugin. The CLI writes this folder next to a copy of ../runtime whenever Vitest starts.
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";

/**
 * @typedef {object} Project What `orama function vitest-plugin` prints.
 * @property {string} binary The path of the CLI.
 * @property {string} directory
 * @property {Record<string, string>} vars `env` of function.yaml.
 * @property {boolean} hasMigrations
 */
/** @typedef {Project & { migrations?: string }} Settings */

const MODULES = new Map([
  ["orama", "./orama.js"],
  ["orama/test", "./test.js"],
  ["cloudflare:email", "../runtime/cloudflare/email.js"],
  ["cloudflare:sockets", "../runtime/cloudflare/sockets.js"],
  ["cloudflare:workers", "./workers.js"],
  ["cloudflare:workflows", "../runtime/cloudflare/workflows.js"],
]);
const TEXT_FILE = /\.(html|txt|sql|css|svg|md)$/;
/** The module of a text file has this prefix, and the suffix `.js`, so that Vite's own plugins leave it alone. */
const TEXT_PREFIX = "\0orama-text:";

/** @param {string} file */
const pathOf = (file) => fileURLToPath(new URL(file, import.meta.url));

/**
 * @param {Project} project
 * @param {{ migrations?: string }} [options] `migrations` names a directory other than that of `orama db migrate`.
 * @returns {import("vitest/config").Plugin}
 */
export default function plugin(project, options) {
  return {
    name: "orama",
    enforce: "pre",
    config: () => ({
      test: {
        globalSetup: [pathOf("./global-setup.js")],
        setupFiles: [pathOf("./setup.js")],
        provide: { oramaSettings: { ...project, migrations: options?.migrations } },
      },
    }),
    async resolveId(specifier, importer) {
      const file = MODULES.get(specifier);
      if (file) return pathOf(file);
      const text = TEXT_FILE.test(specifier) && (await this.resolve(specifier, importer));
      return text ? `${TEXT_PREFIX}${text.id}.js` : undefined;
    },
    async load(id) {
      if (!id.startsWith(TEXT_PREFIX)) return;
      const file = id.slice(TEXT_PREFIX.length, -".js".length);
      this.addWatchFile(file);
      return `export default ${JSON.stringify(await readFile(file, "utf8"))};`;
    },
  };
}
