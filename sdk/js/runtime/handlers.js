// Finds the handlers of a script's default export, and builds their arguments.
import { environment } from "./environment.js";
import { waitUntil } from "./loop.js";

const NAMES = ["fetch", "message", "scheduled", "queue", "workflow", "open", "frame", "close"];
/** Cloudflare's handlers for events that Orama lacks. The node knows their order, and warns of them. */
const UNCALLED = ["email", "tail", "tailStream", "trace", "connect"];

function passThroughOnException() {}

/** @type {unknown} The props of the service binding through which the invocation came. */
let props;
export const setProps = (/** @type {unknown} */ value) => (props = value);

/** @type {Record<string, unknown>} `ctx.exports`. It is empty until the top level has run. */
export const ownExports = {};

/** The `ctx` argument of a handler, as in Cloudflare Workers. Frameworks add their own properties. */
export const context = () => ({ waitUntil, passThroughOnException, props: props ?? {}, exports: ownExports });

function lacksEngine() {
  throw new Error("ctx.exports needs the extended engine: set `build.engine` to `extended` in function.yaml");
}

/**
 * For the plain engine. Only the script's own exports throw, so libraries can still probe for theirs.
 * @param {Record<string, unknown>} script
 */
export function withholdExports(script) {
  for (const name of Object.keys(script))
    Object.defineProperty(ownExports, name, { get: lacksEngine, configurable: true });
}

/** The base class of an export that is instantiated for each invocation. */
export class WorkerEntrypoint {
  constructor(ctx, env) {
    this.ctx = ctx;
    this.env = env;
  }
}

/**
 * @typedef {(input: any, step: import("orama").Step) => unknown} WorkflowHandler
 * @typedef {(script: Record<string, unknown>, own?: WorkflowHandler) => WorkflowHandler} WorkflowClasses
 */

/** @type {WorkflowClasses | undefined} Makes the handler of a script that declares `WorkflowEntrypoint` classes. */
// It is a `var`, because imports form a cycle, so declared.js may set it before this file has run.
export var workflowClasses;
/** @param {WorkflowClasses} adapter */
export function setWorkflowClasses(adapter) {
  workflowClasses = adapter;
}

export const isEntrypointClass = (/** @type {unknown} */ value) =>
  typeof value === "function" && value.prototype instanceof WorkerEntrypoint;

/** The invocation's instance of a `WorkerEntrypoint`. */
let instance;

export function forgetEntrypoint() {
  instance = props = undefined;
}

/** @type {Record<string, (input: any, env: object, context: object) => unknown>} Set by service-worker.js. */
export const listenerHandlers = {};

/** A bit for each of the `UNCALLED` handlers that the default export has. */
export function uncalledHandlers(/** @type {any} */ script) {
  const holder = Object(script?.prototype instanceof WorkerEntrypoint ? script.prototype : script);
  // A router has a method for each HTTP verb, including TRACE and CONNECT.
  const verbs = "get" in holder && "post" in holder ? ["trace", "connect"] : [];
  const has = (/** @type {string} */ name) =>
    name in holder && typeof holder[name] === "function" && !verbs.includes(name);
  return UNCALLED.reduce((bits, name, index) => bits | (Number(has(name)) << index), 0);
}

/**
 * Returns the handlers by name. If the default export is a plain function, it becomes the `json` handler. WebSocket
 * handlers get their arguments unchanged; all others get `env` and `ctx` appended. A script with Durable
 * Object classes or entrypoints needs no handler.
 * @returns {Record<string, ((...args: any[]) => any) | undefined>}
 */
export function handlersOf(/** @type {any} */ script = listenerHandlers, hasClasses = false) {
  const isClass = isEntrypointClass(script);
  const holder = isClass ? script.prototype : script;
  const self = isClass ? () => (instance ??= new script(context(), environment)) : () => script;
  /** @type {ReturnType<typeof handlersOf>} */
  const handlers = {};
  for (const name of NAMES) {
    // A router may be a Proxy that returns a function for any name, so check with `in`.
    const handler = name in Object(holder) ? holder[name] : undefined;
    if (typeof handler !== "function") continue;
    if (["open", "frame", "close"].includes(name)) handlers[name] = (...args) => handler.apply(self(), args);
    else if (name === "workflow") handlers[name] = (...args) => handler.call(self(), ...args, environment, context());
    else handlers[name] = (first) => handler.call(isClass ? self() : script, first, environment, context());
  }
  if (typeof script === "function" && !isClass) handlers.json = (input) => script(input, environment, context());
  const required = ["json", "fetch", "message", "scheduled", "queue", "workflow", "frame"];
  if (!hasClasses && !required.some((name) => handlers[name])) {
    throw new TypeError(
      "the default export must be a function, or an object with a handler `fetch`, `message`, `scheduled`, " +
        "`queue`, `workflow` or `frame`",
    );
  }
  return handlers;
}
