// What a project declares. The CLI generates this file for a Wrangler project, and for the extended engine.

/** @type {boolean} */
export const isWrangler = false;
/** @type {Record<string, unknown>} */
export const bindings = {};
/** @type {Record<string, unknown>} */
export const vars = {};
/** @type {Record<string, string>} The original cron expression of each schedule. */
export const crons = {};
/** @type {((...args: any[]) => any) | undefined} */
export const consumeQueue = undefined;
/** @type {{ deliversBlobs: boolean, isHalfOpen: boolean } | undefined} The defaults for the ends of a `WebSocketPair`. */
export const socketFlags = undefined;
/** @type {string[]} The Durable Object classes that the script must export. */
export const objectClasses = [];
/** @type {((scriptExports: Record<string, unknown>) => never) | undefined} */
export const runObject = undefined;
/** @type {((binding: { function: string | null, class: string }) => any) | undefined} */
export const durableObjects = undefined;
/** @type {typeof import("./bindings/services/entrypoints.js") | undefined} */
export const entrypoints = undefined;
