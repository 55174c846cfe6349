// Service bindings: what the generated declared.js imports.
import * as callee from "./entrypoints.js";

export { service } from "./stub.js";

// QuickJS cannot re-export the name of an `export * as`.
export const entrypoints = callee;
