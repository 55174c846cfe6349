// Node's globals. This runs before all other code of a bundle.
import "node:buffer";
import process from "node:process";

// The bundler replaces only the literal `process.env.NODE_ENV`. Packages such as better-auth read the name indirectly,
// and accept insecure defaults outside production. A read at the top level can cost the snapshot, so it is avoided.
const { env } = process;
env.NODE_ENV = (ORAMA_OWN_NODE_ENV && env.NODE_ENV) || "production";

globalThis.global ??= globalThis;
globalThis.setImmediate ??= (callback, ...args) => setTimeout(callback, 0, ...args);
globalThis.clearImmediate ??= clearTimeout;
