// `node:module`. It is a function, because frameworks patch its prototype.
const { coded } = require("errors:");
const { Module: _, ...original } = require("unenv/node/module").default;

function Module() {}

/** Bundlers leave `createRequire` in their output for CommonJS code that needs Node's modules. @param {string} name */
function load(name) {
  const found = process.getBuiltinModule?.(name);
  if (found) return found;
  throw coded(Error, "MODULE_NOT_FOUND", `Cannot find module ${name}`);
}

Module.prototype.require = load;
module.exports = Object.assign(Module, original, {
  Module,
  createRequire: () => Object.assign(load.bind(undefined), original.createRequire("/")),
  isBuiltin: (/** @type {string} */ name) => original.builtinModules.includes(`${name}`.replace(/^node:/, "")),
});
