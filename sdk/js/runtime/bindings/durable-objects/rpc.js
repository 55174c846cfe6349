// Finds the method or property that an RPC names, by Cloudflare's rules. A class exposes its prototype, never its fields.
import { DurableObject, RpcTarget } from "../../cloudflare/workers.js";

const RESERVED = new Set([
  "fetch",
  "connect",
  "alarm",
  "webSocketMessage",
  "webSocketClose",
  "webSocketError",
  "dup",
  "constructor",
]);

const missing = (/** @type {string} */ name) =>
  new TypeError(`The RPC receiver does not implement the method "${name}".`);

/**
 * @param {any} holder
 * @param {string} name
 * @param {boolean} isInstance Otherwise it is a plain object or a function, which exposes only its own properties.
 */
function member(holder, name, isInstance) {
  if (RESERVED.has(name)) throw new TypeError(`'${name}' is a reserved method and cannot be called over RPC.`);
  if (Object.hasOwn(holder, name) === isInstance || name === "__proto__") throw missing(name);
  const value = holder[name];
  if (isInstance && value === Object.prototype[name]) throw missing(name);
  return value;
}

/**
 * Calls a method of the object, or without `args` reads a property.
 * @param {object} instance
 * @param {string[]} path
 * @param {unknown[]} [args]
 */
export function callMember(instance, path, args) {
  if (!(instance instanceof DurableObject)) {
    throw new TypeError(
      "The receiving Durable Object does not support RPC, because its class was not declared with `extends " +
        "DurableObject`. In order to enable RPC, make sure your class extends the special class `DurableObject`, " +
        'which can be imported from the module "cloudflare:workers".',
    );
  }
  return callPath(instance, true, path, args);
}

/**
 * Calls the method at a path below `root`, or without `args` reads the property.
 * @param {object} root
 * @param {boolean} isRootInstance Otherwise it is a plain object.
 * @param {string[]} path
 * @param {unknown[]} [args]
 */
export function callPath(root, isRootInstance, path, args) {
  let holder = root;
  let value = member(holder, path[0], isRootInstance);
  for (let at = 1; at < path.length; at++) {
    holder = value;
    const isInstance = holder instanceof RpcTarget;
    const isPlain = typeof value === "function" || (value && Object.getPrototypeOf(value) === Object.prototype);
    if (!isInstance && !isPlain) throw missing(path[at - 1]);
    value = member(holder, path[at], isInstance);
  }
  if (!args) return value;
  if (typeof value !== "function") throw new TypeError(`"${path.join(".")}" is not a function.`);
  return Reflect.apply(value, holder, args);
}
