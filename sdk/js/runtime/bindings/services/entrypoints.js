// The callee's side of service bindings: finds the script's entrypoints, and serves their `fetch` and RPC.
import { host } from "orama:native";
import { objectClasses } from "../../declared.js";
import { environment } from "../../environment.js";
import { context, handlersOf, isEntrypointClass, ownExports } from "../../handlers.js";
import { Failure, withReason } from "../../platform.js";
import { finish, isDisconnect, serve } from "../../serve.js";
import { errorMessage, readMessage, valueMessage } from "../durable-objects/messages.js";
import { durableObjects } from "../durable-objects/namespace.js";
import { callPath } from "../durable-objects/rpc.js";
import { deserialize } from "../durable-objects/values.js";
import { loopback } from "./stub.js";

export { readProps } from "./props.js";

/** The outcomes of `service_reply`. */
const [SUCCEEDED, THREW] = [0, 1];

/**
 * The field `service` of the request head.
 * @typedef {object} ServiceCall
 * @property {string | null} entrypoint Null for the default export.
 * @property {string | null} props
 * @property {{ method: string, url: string, headers: Record<string, string[]> }} [request] Absent for an RPC.
 */

const isEntrypoint = (/** @type {unknown} */ value) =>
  isEntrypointClass(value) || (typeof value === "object" && value !== null);

/**
 * Fills in `ctx.exports`. Returns whether the script exports a `WorkerEntrypoint`, and so needs no handler.
 * @param {Record<string, unknown>} script
 */
export function load(script) {
  for (const [name, value] of Object.entries(script)) {
    if (objectClasses.includes(name)) ownExports[name] = durableObjects({ function: null, class: name });
    else if (name === "default" || isEntrypoint(value)) ownExports[name] = loopback(name);
  }
  return Object.values(script).some(isEntrypointClass);
}

/**
 * Serves a call. An exception is sent to the caller, and then fails the invocation.
 * @param {ServiceCall} call
 * @param {any} input
 * @param {Record<string, unknown>} script
 * @param {ReturnType<typeof handlersOf>} defaultHandlers
 */
export function serveCall({ entrypoint, request }, input, script, defaultHandlers) {
  try {
    if (!request) return serveRpc(find(script, entrypoint ?? "default"), input);
    const { fetch } = entrypoint === null ? defaultHandlers : handlersOf(find(script, entrypoint), true);
    if (!fetch) throw new Error("Handler does not export a fetch() function.");
    serve(input, fetch, request);
  } catch (error) {
    // The host turns an expected failure into a response with its status.
    const isResponse = request && error instanceof Failure;
    if (!isResponse && !isDisconnect(error)) host.service_reply(THREW, errorMessage(error));
    throw error;
  }
}

/** @param {Record<string, unknown>} script @param {string} name */
function find(script, name) {
  if (isEntrypoint(script[name])) return script[name];
  throw new TypeError(`the service has no entrypoint "${name}": export a class that extends WorkerEntrypoint as that`);
}

/** @param {unknown} entrypoint @param {Uint8Array} input */
function serveRpc(entrypoint, input) {
  const { head, payload } = readMessage(input, 0);
  if (head.type !== "call" && head.type !== "get")
    throw new TypeError("the service was built by an older version of Orama: deploy it again");
  const result = callEntrypoint(entrypoint, head.path, head.type === "call" ? deserialize(payload) : undefined);
  finish(result, (/** @type {unknown} */ value) => {
    if (!host.service_reply(SUCCEEDED, valueMessage(value, head.json))) throw withReason("the result cannot be sent");
  });
}

/**
 * A class gets a new instance for each call. A function of a plain object is called like a handler.
 * @param {any} entrypoint
 * @param {string[]} path
 * @param {unknown[]} [args]
 */
function callEntrypoint(entrypoint, path, args) {
  if (isEntrypointClass(entrypoint)) return callPath(new entrypoint(context(), environment), true, path, args);
  const [name] = path;
  const isHandler = path.length === 1 && Object.hasOwn(entrypoint, name) && typeof entrypoint[name] === "function";
  if (!args || !isHandler) return callPath(entrypoint, false, path, args);
  if (args.length === 1) return callPath(entrypoint, false, path, [args[0], environment, context()]);
  throw new TypeError(
    `Attempted to call RPC function "${name}" with the wrong number of arguments. When calling a top-level handler ` +
      "function that is not declared as part of a class, you must always send exactly one argument. In order to " +
      "support variable numbers of arguments, the server must use class-based syntax (extending WorkerEntrypoint) " +
      "instead.",
  );
}
