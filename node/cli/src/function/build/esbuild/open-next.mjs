// Loads the modules of a Next.js server at the top level, so that they are in the snapshot.
//
// OpenNext imports its server in the first request of each instance. This plugin starts that import at the top level,
// and pauses it just before the server is constructed. That step reads the environment and runs the application's own
// code, so it still happens in the first request. Output of an unknown shape is left as it is.
import { createHash } from "node:crypto";
import { cpSync, readdirSync, readFileSync, rmSync } from "node:fs";

const CACHE_DIR = ".wrangler/orama/next-cache";
const IMPORT = 'import("./server-functions/default/handler.mjs")';
const CONSTRUCTION = /(?<=var |,\s*)(?=nextServer\s*=\s*new )/;
/** React and the renderers, which the first page would load. */
const RUNTIMES = /(?<=var )require_\w+_runtime_prod(?=\s*=\s*__commonJS)/g;

/** The file that has the server. In a monorepo, the first one only exports it. @param {string} file */
function serverIn(file) {
  const source = readFileSync(file, "utf8");
  const inner = /^export \{ handler \} from "\.\/(.*)"/.exec(source)?.[1];
  return inner ? serverIn(file.replace(/handler\.mjs$/, () => inner)) : { file, source };
}

/** The new text of the files that change, by path. @param {string} dir */
function preloading(dir) {
  const [worker, init] = ["worker.js", "cloudflare/init.js"].map((file) => readFileSync(dir + file, "utf8"));
  if (
    !worker.includes(`await ${IMPORT}`) ||
    !init.includes("function initRuntime()") ||
    !init.includes("const cloudflareContextALS")
  )
    return {};
  const server = serverIn(`${dir}server-functions/default/handler.mjs`);
  const [before, after, ambiguous] = server.source.split(CONSTRUCTION);
  if (!after || ambiguous) return {};
  const loads = (before.match(RUNTIMES) ?? []).map((name) => `${name}(),`).join("");
  const imports = `import { oramaPause, oramaPrepare, oramaResume } from ${JSON.stringify(`${dir}cloudflare/init.js`)};`;
  return {
    [`${dir}cloudflare/init.js`]: `${init}
      const { promise, resolve } = Promise.withResolvers();
      // A custom Worker may import the server by itself.
      export let oramaPause = () => {};
      export function oramaPrepare() { oramaPause = promise; initRuntime(); initRuntime = () => {}; }
      export function oramaResume() { const store = cloudflareContextALS.getStore(); resolve(() => cloudflareContextALS.enterWith(store)); }`,
    [`${dir}worker.js`]: `${worker.replace(`await ${IMPORT}`, "await (oramaResume(), oramaServer)")}
      ${imports} oramaPrepare(); const oramaServer = ${IMPORT};`,
    [server.file]: `${before}oramaResumed=(${loads}await oramaPause)(),${after}\n${imports}`,
  };
}

/** Copies the prerendered pages to their keys in OpenNext's cache, from where a deploy stores them. @param {string} dir */
function exportCache(dir) {
  rmSync(CACHE_DIR, { recursive: true, force: true });
  for (const file of readdirSync(`${dir}cache`, { recursive: true })) {
    const isFetch = file.startsWith("__fetch/");
    const [, build, key] = (isFetch ? /^__fetch\/([^/]+)(\/[^/]+)$/ : /^([^/]+)(\/.+)\.cache$/).exec(file) ?? [];
    if (!key) continue;
    const name = `${createHash("sha256").update(key).digest("hex")}.${isFetch ? "fetch" : "cache"}`;
    cpSync(`${dir}cache/${file}`, `${CACHE_DIR}/incremental-cache/${build}/${name}`);
  }
}

/** This runs in the Worker. @param {ReadableStream} stream */
function asByteStream(stream) {
  const reader = stream.getReader();
  /** @param {ReadableByteStreamController} controller */
  async function pull(controller) {
    const { done, value } = await reader.read();
    if (!done) return value.length > 0 ? controller.enqueue(value.slice()) : pull(controller);
    controller.close();
    controller.byobRequest?.respond(0);
  }
  return new ReadableStream({ type: "bytes", pull, cancel: (reason) => reader.cancel(reason) });
}

/** @param {boolean} preloads @param {() => void} onFound */
export function openNext(preloads, onFound) {
  /** @type {Record<string, string> | undefined} */
  let files;
  /** @param {any} build */
  function setup(build) {
    // It peeks at an image with a BYOB reader, which a fetched body does not have here.
    build.onLoad({ filter: /\/\.open-next\/cloudflare\/images\.js$/ }, ({ path }) => ({
      contents: `${readFileSync(path, "utf8").replace(/(\w+)(?=\.getReader\(\{\s*mode: "byob"\s*\}\))/g, "asByteStream($1)")}\n${asByteStream}`,
    }));
    build.onLoad({ filter: /\/\.open-next\/.*(worker\.js|init\.js|handler\.mjs)$/ }, ({ path }) => {
      const [dir] = /.*\/\.open-next\//.exec(path);
      onFound();
      try {
        if (!files) {
          files = preloads ? preloading(dir) : {};
          exportCache(dir);
        }
      } catch (error) {
        if (error.code !== "ENOENT") throw error;
      }
      return files?.[path] === undefined ? undefined : { contents: files[path] };
    });
  }
  return { name: "OpenNext", setup };
}
