// @ts-check
// The module `cloudflare:workers` in tests.
export * from "../runtime/cloudflare/workers.js";
export { waitUntil } from "./background.js";
