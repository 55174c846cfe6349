// What Wrangler's configuration declares. The CLI generates this file for a Wrangler project.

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
/** @type {string[]} The Durable Object classes that the script must export. */
export const objectClasses = [];
/** @type {((scriptExports: Record<string, unknown>) => never) | undefined} */
export const runObject = undefined;
