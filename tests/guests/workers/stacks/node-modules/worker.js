import modules from "./modules.mjs";
import { probe } from "./probes.mjs";

/** Calls that would end the Worker or change a module. */
const UNCALLED = /^(exit|abort|kill|reallyExit|set[A-Z].*|remove.*|init|nextTick|loadEnvFile)$/;
const PLACEHOLDER = /not (yet )?(implemented|available|supported)|has no/i;

/** Whether an export exists and is more than a placeholder. */
function isOffered(name, value) {
  if (typeof value !== "function" || UNCALLED.test(name)) return value !== undefined;
  try {
    const result = /^[A-Z]/.test(name) ? new value() : value();
    result?.on?.("error", () => {});
    if (result instanceof Promise) result.catch(() => {});
    return true;
  } catch (error) {
    // The error may be about the missing argument.
    return !PLACEHOLDER.test(error.message) || /undefined/i.test(error.message);
  }
}

function exportsOf(module) {
  const names = [];
  for (
    let object = module;
    object && ![Object.prototype, Function.prototype].includes(object);
    object = Object.getPrototypeOf(object)
  )
    names.push(...Object.getOwnPropertyNames(object));
  const isPublic = (name) =>
    !/^(_|BROTLI_|ZSTD_|(constructor|length|name|prototype|caller|arguments|default)$)/.test(name);
  return [...new Set(names)].filter(
    (name) => isPublic(name) && (module === globalThis || isOffered(name, module[name])),
  );
}

export default {
  async fetch({ url }) {
    if (url.endsWith("/probes")) return Response.json(await probe());
    const all = Object.entries(modules).map(([name, module]) => [name, exportsOf(module)]);
    const globals = self instanceof WorkerGlobalScope ? ["WorkerGlobalScope"] : [];
    return Response.json({ ...Object.fromEntries(all), Buffer: Object.getOwnPropertyNames(Buffer.prototype), globals });
  },
};
