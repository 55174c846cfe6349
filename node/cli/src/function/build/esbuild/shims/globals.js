// Node's globals. This runs before all other code of a bundle.
import "node:buffer";
import process from "node:process";

// Set NODE_ENV at run time too: the bundler replaces only the literal `process.env.NODE_ENV`, but packages such as
// better-auth read it indirectly and use insecure defaults outside production. Read the old value only if the project
// sets one, because a top-level read can prevent the startup snapshot.
const { env } = process;
env.NODE_ENV = (ORAMA_OWN_NODE_ENV && env.NODE_ENV) || "production";

globalThis.global ??= globalThis;
globalThis.setImmediate ??= (callback, ...args) => setTimeout(callback, 0, ...args);
globalThis.clearImmediate ??= clearTimeout;

// Replaces `WebAssembly.compile` and `instantiate`. Workers reject these calls too, so code that makes them at the top
// level, as Astro 5 does, still loads there.
export const oramaRejectWebAssembly = async () => WebAssembly;

const FINALIZER_DELAY_MS = 10_000;

/**
 * The engine frees an object at once, but packages rely on V8's delay: Next.js cancels a body when its `Response` is
 * freed. This replaces the name only in a bundle that uses it.
 */
const DelayedRegistry = /* @__PURE__ */ (() =>
  class extends /** @type {any} */ (globalThis.FinalizationRegistry) {
    /** @param {(held: unknown) => void} cleanUp */
    constructor(cleanUp) {
      /** @type {Set<{ held: unknown, due: number }>} */
      const pending = new Set();
      super((/** @type {unknown} */ held) => {
        pending.add({ held, due: Date.now() + FINALIZER_DELAY_MS });
        for (const entry of pending) {
          if (entry.due > Date.now()) break;
          pending.delete(entry);
          cleanUp(entry.held);
        }
      });
    }
  })();
export { DelayedRegistry as FinalizationRegistry };
