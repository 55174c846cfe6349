// Bundles a script with the project's esbuild. ../esbuild.rs runs this file with Node, in the project's directory.
//
// It prints `{ code, map }`, or `{ missing, uninstalled }` with the tools that it lacks and the dependencies of
// package.json that are not installed. esbuild reports other errors on stderr.
import { existsSync, readdirSync, readFileSync, realpathSync } from "node:fs";
import { builtinModules, createRequire } from "node:module";
import { delimiter, dirname, extname, join, relative } from "node:path";
import { json } from "node:stream/consumers";
import { pathToFileURL } from "node:url";

/** @type {{ entry: string, outfile: string, ownNodeEnv: boolean, builtins: string[], wrangler?: Record<string, any> }} */
const { entry, outfile, ownNodeEnv, builtins, wrangler } = JSON.parse(process.argv[1]);
/** @type {Record<string, string>} The other files of this folder, which are too large for an argument. */
const ownFiles = await json(process.stdin);
const importOwn = (/** @type {string} */ file) => import(`data:text/javascript,${encodeURIComponent(ownFiles[file])}`);
const { openNext } = await importOwn("open-next.mjs");
const { thinned } = await importOwn("source-map.mjs");

/** The shims by specifier: shims/node/util.js is `node:util`, and shims/globals.js is `globals:`. */
const shims = {};
for (const [file, text] of Object.entries(ownFiles)) {
  const [, scheme, name] = /^shims\/([\w-]+)\/?(.*)\.c?js$/.exec(file) ?? [];
  if (scheme) shims[`${scheme}:${name}`] = text;
}
shims.bcryptjs = shims["bcryptjs:"];
shims["@noble/hashes/scrypt.js"] = shims["noble-scrypt:"];
const project = process.cwd();

/** The packages that bundling uses: the versions that work, and how to install it. */
const TOOLS = {
  esbuild: [/^/, "esbuild"],
  // Pinned, because unenv's `latest` tag is still version 1.
  unenv: [/^(?![01]\.|2\.0\.0-(?!rc\.\d\d))/, "unenv@2.0.0-rc.24"],
  "readable-stream": [/^(?![0-3]\.)/, "readable-stream@4"],
};

/** Modules that need files, sockets, processes or threads. They can be imported, and fail when they are called. */
const UNAVAILABLE = /^node:(child_process|cluster|dgram|dns|fs|http|http2|https|net|tls)(\/promises)?$/;

/** Completes a module of the runtime with unenv's functions, which fail when called rather than when imported. */
const completed = (name) =>
  `import own from "node:${name}"; import rest from "unenv/node/${name}"; module.exports = { ...rest, ...own };`;

/** Shims that are too short for a file in shims/. */
const SHORT_SHIMS = {
  "node:async_hooks": completed("async_hooks"),
  "node:crypto": `${completed("crypto")} module.exports.pseudoRandomBytes = own.randomBytes;`,
  "node:process": 'import process from "node:process"; module.exports = process;',
  "node:stream/promises": 'module.exports = require("node:stream").promises;',
  "node:stream/web": "module.exports = globalThis;",
  "node:assert/strict": 'module.exports = require("node:assert").strict;',
  "node:path/posix": 'module.exports = require("node:path");',
  "node:sys": 'module.exports = require("node:util");',
  "node:util/types": 'module.exports = require("node:util").types;',
  get "node:zlib"() {
    // Middleware offers Brotli if it finds these functions.
    return `${completed("zlib")} Object.assign(module.exports, ${additionsTo("node:zlib")}, { constants: rest.constants });
      delete module.exports.createBrotliCompress; delete module.exports.createBrotliDecompress;`;
  },
  ...(wrangler && {
    __STATIC_CONTENT_MANIFEST:
      'import { env } from "cloudflare:workers"; export default env.__STATIC_CONTENT_MANIFEST;',
    // As CommonJS, so that an export that the runtime lacks is undefined and does not fail the import.
    "cloudflare:workers": 'import * as all from "cloudflare:workers"; module.exports = { ...all };',
  }),
};

/** Defines `process.getBuiltinModule` for these modules. Each is evaluated on first use. @param {string[]} names */
const builtinLoader = (names) => `
  const loaders = new Map([${names.map((name) => `["${name}", () => require("node:${name}")]`)}]).set("process", () => process);
  process.getBuiltinModule = (name) => loaders.get(name.replace(/^node:/, ""))?.();`;

/** The modules that a bundle may ask for at run time. Minified code calls the loader under any name. @param {string} code */
function requestedBuiltins(code) {
  if (code.match(/getBuiltinModule/g)?.length === 1) return [];
  const calls = code.matchAll(/(?:\(["'`]node:|(?:getBuiltinModule|require\d*)(?:\?\.)?\(["'`])([\w/]+)["'`]\)/g);
  return [...new Set(Array.from(calls, (call) => call[1]))].filter((name) => builtinModules.includes(name));
}

const missing = new Set();
/** Whether the bundle has Node's streams anyway. Otherwise an unused import of `node:http` would add them. */
let hasStreams = false;

/** The directory of a package in the nearest `node_modules` that has it. */
function installed(name, from) {
  const dir = join(from, "node_modules", name);
  if (existsSync(join(dir, "package.json"))) return realpathSync(dir);
  return dirname(from) === from ? undefined : installed(name, dirname(from));
}

/** The directory of one of the `TOOLS`. With pnpm, Wrangler's dependencies are visible only from Wrangler. */
function tool(name, isRequired = true) {
  const [versions, specifier] = TOOLS[name];
  const onPath = process.env.PATH?.split(delimiter).map((dir) => join(dir, "wrangler"));
  const found = [project, installed("wrangler", project), wrangler && onPath?.find(existsSync)]
    .map((from) => from && installed(name, realpathSync(from)))
    .find((dir) => dir && versions.test(JSON.parse(readFileSync(join(dir, "package.json"), "utf8")).version));
  if (!found && isRequired) missing.add(specifier);
  return found;
}

/** The dependencies in the project's package.json that are not installed. */
function uninstalled() {
  const file = join(project, "package.json");
  const { dependencies, devDependencies } = existsSync(file) ? createRequire(file)(file) : {};
  // A new project lists only Vitest, and installing that would not help.
  const needed = Object.keys({ ...dependencies, ...devDependencies }).filter((name) => name !== "vitest");
  return needed.filter((name) => !installed(name, project));
}

/** Names the package that a file belongs to, for error messages. */
function ownerOf(file) {
  const name = /.*node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(file)?.[1];
  return name ? `the package ${name}` : "this function";
}

/** @param {string} path */
const dataModule = (path) => ({
  contents: `export default Uint8Array.fromBase64("${readFileSync(path, "base64")}").buffer;`,
});

/** Escapes a text for a regular expression. @param {string} text */
const escaped = (text) => text.replace(/[^\w\s\x80-\uffff]/g, "\\$&");

/** Sets up the plugin for Wrangler's `alias` and `rules`. @param {any} build */
function wranglerImports(build) {
  /** Resolves the imports that match a pattern. The marker keeps that from calling this plugin again. */
  const redirect = (/** @type {string} */ pattern, /** @type {Record<string, string>} */ to) =>
    build.onResolve({ filter: new RegExp(`^${pattern}$`) }, async ({ path, kind, resolveDir, pluginData }) => {
      if (pluginData === wranglerImports) return undefined;
      const options = { kind, resolveDir: to.dir ?? resolveDir, pluginData: wranglerImports };
      const found = await build.resolve(to.path ?? path, options);
      return to.type && found.path ? { path: relative(project, found.path), namespace: to.type } : found;
    });
  for (const [name, path] of Object.entries(wrangler?.alias ?? {}))
    redirect(escaped(name), { path, dir: wrangler?.config_dir ?? project });
  for (const { type, globs } of wrangler?.rules ?? []) {
    if (type !== "Text" && type !== "Data") continue;
    // As in Wrangler, a glob is matched against the specifier, and a star also matches slashes.
    for (const glob of globs) redirect(glob.split(/\*+/).map(escaped).join(".*"), { type });
  }
  build.onLoad({ filter: /^/, namespace: "Text" }, ({ path }) => ({ contents: readFileSync(path), loader: "text" }));
  build.onLoad({ filter: /^/, namespace: "Data" }, ({ path }) => dataModule(path));
}

/** The rules that Wrangler applies after a project's own. */
const DEFAULT_RULES = [
  { type: "Text", globs: ["**/*.txt", "**/*.html", "**/*.sql"] },
  { type: "Data", globs: ["**/*.bin"] },
  { type: "CompiledWasm", globs: ["**/*.wasm"] },
];

/** The paths of the files below a directory, relative to it. @returns {string[]} */
function filesBelow(/** @type {string} */ root, dir = "") {
  return readdirSync(join(root, dir), { withFileTypes: true }).flatMap((file) => {
    if (["node_modules", ".git", ".wrangler"].includes(file.name)) return [];
    return file.isDirectory() ? filesBelow(root, join(dir, file.name)) : [join(dir, file.name)];
  });
}

/** The module type that the rules give a file, if any. Here only `**` matches slashes. @param {string} file */
function moduleType(file) {
  const wildcards = { "**/": "(?:.*/)?", "**": ".*", "*": "[^/]*" };
  const matches = (/** @type {string} */ glob) => {
    const parts = glob.split(/(\*\*\/|\*\*|\*)/).map((part, index) => (index % 2 ? wildcards[part] : escaped(part)));
    return new RegExp(`^${parts.join("")}$`).test(file);
  };
  return [...(wrangler?.rules ?? []), ...DEFAULT_RULES].find(({ globs }) => globs.some(matches))?.type;
}

/**
 * Lets `import()` with a computed name load the modules below `root`, which Wrangler deploys as separate files.
 *
 * Each such `import` is renamed to a marker for its directory. esbuild's `define` replaces the markers that are real
 * calls with a lookup in a table of the modules, and `restore` renames those in strings, comments and method names back.
 * @param {string} root
 */
function additionalModules(root) {
  const files = filesBelow(root);
  const dirs = [...new Set(files.map((file) => dirname(file)))];
  const types = new Map(files.map((file) => [file, moduleType(file) ?? "Other"]));
  const modules = [...types].filter(([, type]) => type !== "Other");
  // esbuild resolves a computed name that starts with "./" by itself, to files of any type.
  const isUnbundled = (wrangler?.no_bundle || wrangler?.is_pages) && modules.some(([, type]) => type === "ESModule");
  const resolvable = String.raw`"[^"]*"\s*[,)]|'[^']*'\s*[,)]|\x60[^\x60$]*\x60\s*[,)]`;
  const exceptions = isUnbundled ? resolvable : String.raw`${resolvable}|["'\x60]\.\.?/`;
  const comments = String.raw`(?:\s|/\*(?:[^*]|\*(?!/))*\*/|//.*\n)*`;
  const computed = new RegExp(String.raw`(?<![\w$#])import(?=\s*\((?!${comments}(?:${exceptions})))`, "g");

  const entries = modules.map(([file, type]) => {
    const specifier = (type === "Text" || type === "Data" ? `${type}:` : "") + join(root, file);
    return `[${JSON.stringify(file)}, () => import(${JSON.stringify(specifier)})]`;
  });
  const importers = dirs.map((dir, index) => `in${index}: (name) => oramaImport(${JSON.stringify(dir)}, name)`);
  const table = `
    const oramaModules = new Map([${entries}]);
    async function oramaImport(dir, name) {
      const path = [];
      for (const part of (String(name).startsWith("/") ? String(name) : dir + "/" + name).split("/")) {
        if (part === "..") path.pop();
        else if (part && part !== ".") path.push(part);
      }
      const load = oramaModules.get(path.join("/")) ?? oramaModules.get(name);
      return load ? load() : import(name);
    }
    export const oramaImporters = { ${importers} };`;

  /** @param {any} build */
  function setup(build) {
    build.onResolve({ filter: /^(Text|Data):/ }, ({ path }) => ({
      path: relative(project, path.slice("Text:".length)),
      namespace: path.slice(0, "Text".length),
    }));
    build.onLoad({ filter: /\.[cm]?[jt]sx?$/, namespace: "file" }, ({ path }) => {
      const index = dirs.indexOf(dirname(relative(root, path)));
      if (index < 0) return undefined;
      const source = readFileSync(path, "utf8");
      const contents = source.replace(computed, `__orama_import_${index}`);
      const loader = { ".ts": "ts", ".mts": "ts", ".cts": "ts", ".tsx": "tsx" }[extname(path)] ?? "jsx";
      return contents === source ? undefined : { contents, loader };
    });
  }

  return {
    table,
    plugin: { name: "additional modules", setup },
    define: dirs.map((_, index) => [`__orama_import_${index}`, `oramaImporters.in${index}`]),
    restore: (/** @type {string} */ code) => code.replace(/__orama_import_\d+/g, "import"),
  };
}

/** Sets up the plugin that lets a module import a package that is not installed, and fail once it is loaded. @param {any} build */
function missingPackages(build) {
  build.onResolve({ filter: /^[^./]/ }, async ({ path, kind, importer, resolveDir, pluginData }) => {
    if (pluginData === missingPackages || kind !== "import-statement") return undefined;
    const found = await build.resolve(path, { kind, importer, resolveDir, pluginData: missingPackages });
    const warnings = [{ text: `"${path}" is not installed, so this module throws if it is loaded` }];
    return found.errors.length === 0 ? undefined : { path, namespace: "missing", warnings };
  });
  build.onLoad({ filter: /^/, namespace: "missing" }, ({ path }) => ({
    contents: `module.exports = {}; throw new Error(${JSON.stringify(`No such module "${path}"`)});`,
  }));
}

/** An expression with the exports that a shim adds to a module. @param {string} name */
function additionsTo(name) {
  if (name === "node:net") return 'require("addresses:")';
  if (name === "node:http" && hasStreams)
    return '{ ...require("http:server").http, ...require("http:client")("http:") }';
  if (name === "node:https" && hasStreams) return 'require("http:client")("https:")';
  if (name === "node:zlib" && hasStreams) return 'require("zlib-streams:").streams';
  return "{}";
}

/** The plugin that provides Node's modules: from a shim, else from the runtime, else from unenv. */
function nodeModules(unenv, aliases) {
  const unenvFile = (specifier) => createRequire(join(unenv, "package.json")).resolve(specifier);
  // Not `pluginData`, which Wrangler 3's esbuild drops for an injected file.
  const sources = new Map();
  function generated(path, contents, resolveDir) {
    sources.set(path, { contents, resolveDir });
    return { path, namespace: "shim" };
  }

  function resolve({ path, kind, importer, namespace, resolveDir }) {
    const name = aliases[`node:${path}`] ? `node:${path}` : path === "process/" ? "node:process" : path;
    const isInShim = namespace === "shim";
    if (
      !unenv &&
      name !== "node:process" &&
      (name.startsWith("node:") || (builtinModules.includes(name) && !installed(name, resolveDir)))
    ) {
      // Early versions of Wrangler 3 have no unenv. A script that imports none of Node's modules does without `Buffer`.
      tool("unenv", importer !== "globals:");
      return generated(name, "module.exports = undefined;");
    }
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
        `module.exports = { ...require("unavailable:")(${original}, ...${names}), ...${additionsTo(name)} };`,
      );
    }

    // A shim that imports its own name gets the module that it wraps.
    const shim = isInShim && importer === name ? undefined : (shims[name] ?? SHORT_SHIMS[name]);
    // Like Node's, the exports that `require` returns can be patched.
    const isBuiltinRequired = kind === "require-call" && name.startsWith("node:");
    if (shim && isBuiltinRequired && shim.includes("export default"))
      return generated(`require(${name})`, `import all from "${name}"; module.exports = all;`);
    if (shim) {
      const needsStreams = name === "node:stream";
      const dir = needsStreams ? tool("readable-stream", !wrangler) : resolveDir;
      return generated(name, needsStreams && !dir ? shims["missing-streams:"] : shim, dir);
    }

    const isBuiltin = name === "orama" || builtins.includes(name);
    if (!isBuiltin && !aliases[name] && kind === "import-statement" && /^(node|cloudflare):/.test(name)) {
      const messages = [{ text: `${ownerOf(importer)} imports ${name}, which Orama does not provide` }];
      return wrangler ? { ...generated(name, "module.exports = {};"), warnings: messages } : { errors: messages };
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
      build.onResolve({ filter: /\.wasm(\?module)?$/ }, ({ path, kind, importer }) => {
        const text = `${ownerOf(importer)} imports WebAssembly, which a JavaScript function cannot run: deploy that code as a Rust or Go function, and call it with invoke`;
        const fail = `throw new Error(${JSON.stringify(text)});`;
        // Interop code reads `then` and `__esModule` of any module.
        const unusable = `export default new Proxy({}, { get(_, key) { if (key !== "then" && key !== "__esModule") ${fail} } });`;
        return { ...generated(`${path} (${kind})`, kind === "dynamic-import" ? fail : unusable), warnings: [{ text }] };
      });
      build.onResolve({ filter: /^[^./]/ }, resolve);
      build.onLoad({ filter: /^/, namespace: "shim" }, ({ path }) =>
        missing.size > 0 ? { contents: "module.exports = {};" } : sources.get(path),
      );
      // It draws a stock of random bytes at its top level, which all instances would share.
      build.onLoad({ filter: /\/@fastify\/session\/lib\/idGenerator\.js$/ }, () => ({
        contents: 'module.exports = () => () => require("node:crypto").randomBytes(24).toString("base64url");',
      }));
      // It checks an algorithm's name with a random key, and discards the result.
      build.onLoad({ filter: /\/@fastify\/cookie\/signer\.js$/ }, ({ path }) => ({
        contents: readFileSync(path, "utf8").replace(
          /(?<=^ +crypto\.createHmac\(algorithm, )crypto\.randomBytes\(16\)(?=\)$)/m,
          '"key"',
        ),
      }));
      build.onLoad({ filter: /\.bin$/ }, ({ path }) => dataModule(path));
    },
  };
}

async function bundle() {
  const [esbuild, unenv] = [tool("esbuild"), tool("unenv", !wrangler)];
  if (missing.size > 0) return undefined;
  const presets =
    unenv && (await import(pathToFileURL(createRequire(join(unenv, "package.json")).resolve("unenv")).href));
  const production = '"production"';
  const { build } = createRequire(join(esbuild, "package.json"))("./");
  const additional = wrangler?.module_root ? additionalModules(realpathSync(wrangler.module_root)) : undefined;
  const options = {
    entryPoints: [`./${entry}`],
    outfile,
    write: false,
    bundle: true,
    format: "esm",
    target: "es2022",
    conditions: ["workerd", "worker", "browser"],
    // The engine needs a bundle even with `no_bundle`, but then the text of functions stays as it is.
    keepNames: !wrangler?.no_bundle && wrangler?.keep_names !== false,
    tsconfig: wrangler?.tsconfig,
    jsxFactory: wrangler?.jsx_factory,
    jsxFragment: wrangler?.jsx_fragment,
    inject: ["globals:"],
    define: Object.fromEntries([
      ...["", "global.", "globalThis."].map((on) => [`${on}process.env.NODE_ENV`, production]),
      ["ORAMA_OWN_NODE_ENV", String(ownNodeEnv)],
      ...(wrangler ? ["compile", "instantiate"].map((name) => [`WebAssembly.${name}`, "oramaRejectWebAssembly"]) : []),
      ...Object.entries(wrangler?.define ?? {}),
      ...(additional?.define ?? []),
    ]),
    loader: Object.fromEntries([
      ...[".js", ".mjs", ".cjs"].map((extension) => [extension, "jsx"]),
      ...[".html", ".txt", ".sql", ".css", ".svg", ".md"].map((extension) => [extension, "text"]),
    ]),
    sourcemap: "external",
    sourcesContent: false,
    logLevel: "warning",
    plugins: [
      openNext(wrangler?.define.ORAMA_BUILD_PRELOAD !== "false", () => tool("readable-stream")),
      ...(additional ? [additional.plugin] : []),
      { name: "wrangler", setup: wranglerImports },
      nodeModules(unenv, presets?.defineEnv({ npmShims: true }).env.alias ?? {}),
    ],
  };
  let globals = shims["globals:"];
  if (wrangler) shims["globals:"] += builtinLoader([]);
  let { outputFiles } = await build(options);
  const text = (name) => outputFiles.find((file) => file.path.endsWith(name)).text;
  // Without a computed name nothing can load the other modules, so they are left out.
  if (additional && text(outfile).includes("oramaImporters.")) {
    globals += additional.table;
    shims["globals:"] = globals + builtinLoader([]);
    // The first build has resolved everything that the entry point needs.
    options.plugins.push({ name: "missing packages", setup: missingPackages });
    ({ outputFiles } = await build(options));
  }
  const requested = wrangler ? requestedBuiltins(text(outfile)) : [];
  const has = (/** @type {string} */ name) =>
    text(outfile).includes(`// shim:node:${name}`) || requested.includes(name);
  hasStreams =
    (/^\/\/ shim:node:stream$/m.test(text(outfile)) || requested.includes("stream")) && (has("http") || has("zlib"));
  const sendsRequests = has("http") && /https?\d*(\.default)?\.(request|get)\b/.test(text(outfile));
  hasStreams ||= sendsRequests && !!tool("readable-stream", false);
  if (requested.length > 0 || hasStreams) {
    if (wrangler) shims["globals:"] = globals + builtinLoader(requested);
    ({ outputFiles } = await build({ ...options, logLevel: "error" }));
  }
  let code = additional?.restore(text(outfile)) ?? text(outfile);
  // Packages go on without an optional module if they see Node's code.
  code = code.replace(
    /(?<=^ +throw )Error\('Dynamic require of .*\)(?=;$)/gm,
    'Object.assign($&, { code: "MODULE_NOT_FOUND" })',
  );
  if (code.includes("Node's streams need a package"))
    console.error(
      "warning: Node's streams are imported, and throw if used: `npm install --save-dev readable-stream@4` provides them",
    );
  // esbuild gives a CommonJS entry point a default export, but Wrangler takes it for a service worker.
  if (wrangler && code.includes("addEventListener")) code = code.replace(/^export default (?=require_\w+\(\);$)/m, "");
  return { code, map: JSON.stringify(thinned(JSON.parse(text(`${outfile}.map`)), code)) };
}

try {
  const result = await bundle();
  console.log(JSON.stringify(missing.size > 0 ? { missing: [...missing], uninstalled: uninstalled() } : result));
} catch (error) {
  if (!error.errors) console.error(error.message);
  process.exitCode = 1;
}
