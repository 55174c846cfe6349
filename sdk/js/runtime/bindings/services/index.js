// Service bindings: what the generated declared.js imports.
export * as entrypoints from "./entrypoints.js";
export { service } from "./stub.js";
