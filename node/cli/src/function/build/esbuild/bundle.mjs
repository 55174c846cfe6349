// Bundles a script with the project's esbuild. ../esbuild.rs runs this file with Node, in the project's directory.
//
// It prints `{ code, map }`, or `{ missing, uninstalled }` with the tools that it lacks and the dependencies of
// package.json that are not installed. esbuild reports other errors on stderr.
import { existsSync, readFileSync, realpathSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, relative } from "node:path";
import { pathToFileURL } from "node:url";

/** @type {{ entry: string, outfile: string, ownNodeEnv: boolean, builtins: string[], shims: Record<string, string> }} */
const { entry, outfile, ownNodeEnv, builtins, shims } = JSON.parse(process.argv[1]);
const project = process.cwd();

/** The packages that bundling uses: the oldest major version that works, and how to install it. */
const TOOLS = {
  esbuild: [0, "esbuild"],
  // Pinned, because unenv's `latest` tag is still version 1.
  unenv: [2, "unenv@2.0.0-rc.24"],
  "readable-stream": [4, "readable-stream@4"],
};

/** Modules that need files, sockets, processes or threads. They can be imported, and fail when they are called. */
const UNAVAILABLE = /^node:(child_process|cluster|dgram|dns|fs|http|http2|https|net|tls)(\/promises)?$/;

/** Completes a module of the runtime with unenv's functions, which fail when called rather than when imported. */
const completed = (name) =>
  `import own from "node:${name}"; import rest from "unenv/node/${name}"; module.exports = { ...rest, ...own };`;

/** Shims that are too short for a file in shims/. */
const SHORT_SHIMS = {
  "node:async_hooks": completed("async_hooks"),
  "node:crypto": completed("crypto"),
  "node:process": 'import process from "node:process"; module.exports = process;',
  "node:stream/promises": 'module.exports = require("node:stream").promises;',
  "node:stream/web": "module.exports = globalThis;",
  "node:string_decoder": 'module.exports = require("string_decoder/");',
  "node:util/types": 'module.exports = require("node:util").types;',
  "node:zlib": completed("zlib"),
};

const missing = new Set();

/** The directory of a package in the nearest `node_modules` that has it. */
function installed(name, from) {
  const dir = join(from, "node_modules", name);
  if (existsSync(join(dir, "package.json"))) return realpathSync(dir);
  return dirname(from) === from ? undefined : installed(name, dirname(from));
}

/** The directory of one of the `TOOLS`. With pnpm, Wrangler's dependencies are visible only from Wrangler. */
function tool(name) {
  const [major, specifier] = TOOLS[name];
  const wrangler = installed("wrangler", project);
  const found = [installed(name, project), wrangler && installed(name, wrangler)].find(
    (dir) => dir && parseInt(JSON.parse(readFileSync(join(dir, "package.json"), "utf8")).version, 10) >= major,
  );
  if (!found) missing.add(specifier);
  return found;
}

/** The dependencies in the project's package.json that are not installed. */
function uninstalled() {
  const file = join(project, "package.json");
  const { dependencies, devDependencies } = existsSync(file) ? createRequire(file)(file) : {};
  return Object.keys({ ...dependencies, ...devDependencies }).filter((name) => !installed(name, project));
}

/** Names the package that a file belongs to, for error messages. */
function ownerOf(file) {
  const name = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(file)?.[1];
  return name ? `the package ${name}` : "this function";
}

/** The plugin that provides Node's modules: from a shim, else from the runtime, else from unenv. */
function nodeModules(unenv, aliases) {
  const unenvFile = (specifier) => createRequire(join(unenv, "package.json")).resolve(specifier);
  const generated = (path, contents, resolveDir) => ({ path, namespace: "shim", pluginData: { contents, resolveDir } });

  function resolve({ path, kind, importer, namespace, resolveDir }) {
    const name = aliases[`node:${path}`] ? `node:${path}` : path === "process/" ? "node:process" : path;
    const isInShim = namespace === "shim";
    if (isInShim && name.startsWith("unenv/")) return { path: unenvFile(name) };
    // Imports from inside unenv bypass these shims, which would form a cycle or needlessly require readable-stream.
    if (
      importer.startsWith(unenv) &&
      (UNAVAILABLE.test(name) || name === "node:stream" || name === "node:util/types")
    ) {
      return { path: unenvFile(aliases[name]) };
    }

    if (UNAVAILABLE.test(name) || (name === "cloudflare:sockets" && !builtins.includes(name))) {
      const original = aliases[name] ? `require("${aliases[name]}").default` : "{ connect() {} }";
      const names = JSON.stringify([name, ownerOf(importer)]);
      return generated(
        `${name} in ${ownerOf(importer)}`,
        `module.exports = require("unavailable:")(${original}, ...${names});`,
      );
    }

    // A shim that imports its own name gets the module that it wraps.
    const shim = isInShim && importer === name ? undefined : (shims[name] ?? SHORT_SHIMS[name]);
    if (shim) {
      const needsStreams = name === "node:stream" || name === "node:string_decoder";
      return generated(name, shim, needsStreams ? tool("readable-stream") : resolveDir);
    }

    const isBuiltin = name === "orama" || builtins.includes(name);
    if (!isBuiltin && !aliases[name] && kind === "import-statement" && /^(node|cloudflare):/.test(name)) {
      return { errors: [{ text: `${ownerOf(importer)} imports ${name}, which Orama does not provide` }] };
    }
    // Like Wrangler, use the real `debug` package instead of unenv's replacement.
    if (!isBuiltin && (!aliases[name] || name === "debug")) return undefined;
    if (kind === "require-call") {
      // An ES module cannot call `require`, and CommonJS expects the default export.
      const exported = name.startsWith("node:") ? "all.default" : "Object.assign(all.default ?? {}, all)";
      return generated(`require(${name})`, `import * as all from "${name}"; module.exports = ${exported};`);
    }
    return isBuiltin ? { path: name, external: true } : { path: unenvFile(aliases[name]) };
  }

  return {
    name: "orama",
    setup(build) {
      build.onResolve({ filter: /\.wasm(\?module)?$/ }, ({ importer }) => ({
        errors: [{ text: `${ownerOf(importer)} imports WebAssembly, which a JavaScript function cannot run` }],
      }));
      build.onResolve({ filter: /^[^./]/ }, resolve);
      build.onLoad({ filter: /^/, namespace: "shim" }, ({ pluginData }) =>
        missing.size > 0 ? { contents: "module.exports = {};" } : pluginData,
      );
      build.onLoad({ filter: /\.bin$/ }, ({ path }) => ({
        contents: `export default Uint8Array.fromBase64("${readFileSync(path, "base64")}").buffer;`,
      }));
    },
  };
}

const BASE64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/** Encodes a number as base64 VLQ, the format of source maps. */
function vlq(number) {
  let [rest, text] = [number < 0 ? 1 - 2 * number : 2 * number, ""];
  for (; rest >= 32; rest >>= 5) text += BASE64[32 | (rest & 31)];
  return text + BASE64[rest];
}

/** Decodes the numbers of one segment of a source map. */
function numbers(segment) {
  return segment.match(/[g-z0-9+/]*[A-Za-f]/g).map((digits) => {
    const value = [...digits].reduceRight((sum, digit) => sum * 32 + (BASE64.indexOf(digit) & 31), 0);
    return value & 1 ? -(value >> 1) : value >> 1;
  });
}

/** Rewrites a source path to lie inside its package. Some source maps, such as drizzle-orm's, point outside. */
const within = (dir, source) => join(dir, relative(dir, source).replace(/^(\.\.\/)+/, ""));

/** Keeps one position per line for the code of packages, because a function holds its source map in memory. */
function thinned({ version, sources, mappings }, code) {
  const codeLines = code.split("\n");
  const names = [];
  let packageDir;
  // The column in the bundle, and the original file, line and column. Segments store the differences.
  const position = [0, 0, 0, 0];
  let written = [0, 0, 0, 0];
  const lines = mappings.split(";").map((line, index) => {
    // esbuild writes the path of each file above its code. Its other comments there are annotations.
    const file = /^\/\/ (?!@__)(.+)/.exec(codeLines[index])?.[1];
    if (file) packageDir = /^(?!shim:).*node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0];
    const kept = [];
    position[0] = written[0] = 0;
    for (const segment of line.match(/[^,]+/g) ?? []) {
      for (const [field, difference] of numbers(segment).slice(0, 4).entries()) position[field] += difference;
      const source = sources[position[1]];
      names[position[1]] ??= packageDir ? within(packageDir, source) : source;
      if (kept.length > 0 && /^shim:|node_modules\//.test(names[position[1]])) continue;
      kept.push(position.map((value, field) => vlq(value - written[field])).join(""));
      written = [...position];
    }
    return kept.join(",");
  });
  return { version, sources: sources.map((source, index) => names[index] ?? source), mappings: lines.join(";") };
}

async function bundle() {
  const [esbuild, unenv] = [tool("esbuild"), tool("unenv")];
  if (missing.size > 0) return undefined;
  const { defineEnv } = await import(pathToFileURL(createRequire(join(unenv, "package.json")).resolve("unenv")).href);
  const production = '"production"';
  const { outputFiles } = await createRequire(join(esbuild, "package.json"))("./").build({
    entryPoints: [`./${entry}`],
    outfile,
    write: false,
    bundle: true,
    format: "esm",
    target: "es2022",
    conditions: ["workerd", "worker", "browser"],
    keepNames: true,
    inject: ["globals:"],
    define: Object.fromEntries([
      ...["", "global.", "globalThis."].map((on) => [`${on}process.env.NODE_ENV`, production]),
      ["ORAMA_OWN_NODE_ENV", String(ownNodeEnv)],
    ]),
    loader: Object.fromEntries([
      ...[".js", ".mjs", ".cjs"].map((extension) => [extension, "jsx"]),
      ...[".html", ".txt", ".sql", ".css", ".svg", ".md"].map((extension) => [extension, "text"]),
    ]),
    sourcemap: "external",
    sourcesContent: false,
    logLevel: "warning",
    plugins: [nodeModules(unenv, defineEnv({ npmShims: true }).env.alias)],
  });
  const text = (name) => outputFiles.find((file) => file.path.endsWith(name)).text;
  const code = text(outfile);
  return { code, map: JSON.stringify(thinned(JSON.parse(text(`${outfile}.map`)), code)) };
}

try {
  const result = await bundle();
  console.log(JSON.stringify(missing.size > 0 ? { missing: [...missing], uninstalled: uninstalled() } : result));
} catch (error) {
  if (!error.errors) console.error(error.message);
  process.exitCode = 1;
}
