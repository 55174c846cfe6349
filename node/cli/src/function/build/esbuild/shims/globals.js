// Node's globals. This runs before all other code of a bundle.
import "node:buffer";
import "node:process";

globalThis.global ??= globalThis;
globalThis.setImmediate ??= (callback, ...args) => setTimeout(callback, 0, ...args);
globalThis.clearImmediate ??= clearTimeout;
