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
