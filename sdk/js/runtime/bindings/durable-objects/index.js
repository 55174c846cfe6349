// Durable Objects: what the generated declared.js imports.
export { runObject } from "./instance.js";
export { durableObjects } from "./namespace.js";
