// @ts-check
// The module "orama/test". ../orama.d.ts declares and documents it.
import { context as runtimeContext } from "../runtime/handlers.js";
import { waitUntil } from "./background.js";
import { invocation } from "./native.js";

export { importedEnvironment as env } from "../runtime/environment.js";
export { settled } from "./background.js";

/** @type {typeof import("orama/test").context} */
export const context = () => /** @type {any} */ ({ ...runtimeContext(), waitUntil });
/** @type {typeof import("orama/test").setVars} */
export const setVars = (vars) => void Object.assign(invocation.vars, vars);
/** @type {typeof import("orama/test").setSecrets} */
export const setSecrets = (secrets) => void Object.assign(invocation.secrets, secrets);
/** @type {typeof import("orama/test").setCaller} */
export const setCaller = (caller) => void (invocation.caller = caller);
