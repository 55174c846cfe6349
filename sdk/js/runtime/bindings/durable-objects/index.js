// Durable Objects: what ../extensions.js exports.
export { runObject } from "./instance.js";
export { durableObjects } from "./namespace.js";
