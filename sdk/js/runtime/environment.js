// Variables and secrets as objects: the `env` argument of handlers, and `process.env`.
//
// The snapshot is shared between namespaces, so every name is undefined while it is taken. The names that the top level
// reads are recorded, and an instance that has one of them runs the top level again (see ../engine/main.c).
import { host, system } from "orama:native";
import { d1 } from "./d1.js";
import * as declared from "./declared.js";
import { confidential } from "./inspect.js";
import { OramaError, textOf, unlessFailed } from "./platform.js";

const STDOUT = 1;
/** `get_secret` fails for any other name. */
const SECRET_NAME = /^[A-Za-z_][\w.-]{0,127}$/;
/** Reading more or longer names counts as reading all of them. */
const [NAMES_MAX, NAME_LENGTH_MAX] = [200, 128];

/** @type {{ names: string[], all: boolean, error?: string }} */
const reads = { names: [], all: false };
/** The argument of `find_env` that selects the recorded names. */
let nameFilter = "";

const hasRead = () => reads.all || reads.names.length > 0;

function record(name) {
  if (reads.names.includes(name)) return;
  if (reads.names.length < NAMES_MAX && name.length <= NAME_LENGTH_MAX && /^[!-~]+$/.test(name)) reads.names.push(name);
  else reads.all = true;
}

/** @returns {Record<string, "variable" | "secret">} The names that are set, or all if `names` is empty. */
const find = (names) => JSON.parse(textOf(host.find_env(names)) ?? "{}");

/** Throws if the secret exists but cannot be read. @param {string} name */
const secretOf = (name) => host.get_secret(name) ?? unlessFailed(null);

/** Defers a top-level exception to instance startup, if a missing variable or secret may have caused it. */
export function deferFailure(report) {
  if (!system.atTopLevel() || !hasRead()) return false;
  reads.error = report.toWellFormed();
  return true;
}

/** Reports the names that the top level has read to the node. Returns 1 if there are any. */
export function reportReads() {
  if (!hasRead()) return 0;
  if (!reads.all) nameFilter = reads.names.join("\0");
  system.write(STDOUT, JSON.stringify(reads));
  return 1;
}

/** Returns 1 if this instance cannot use the top level's snapshot. */
export const needsTopLevel = () => (reads.error || host.find_env(nameFilter) ? 1 : 0);

/**
 * Creates a view of the variables and secrets. Assignments change only this view.
 * @param {boolean} isText Whether the view has only strings, and no bindings.
 * @returns {Record<string, any>}
 */
function view(isText = false) {
  const convert = isText ? String : (/** @type {unknown} */ value) => value;
  // Not resolved yet, because a binding may import this file before declared.js has run.
  const implicit = isText ? {} : { DB: d1 };
  const ownBindings = () => (declared.isWrangler && !isText ? declared.bindings : implicit);
  /** A deleted name is undefined here. */
  const assigned = new Map();
  /** Caches the bindings that no variable or secret overrides, because that check takes three host calls. */
  const bound = { __proto__: null };
  function read(name) {
    if (assigned.has(name) || typeof name !== "string") return assigned.get(name);
    if (name in bound) return bound[name];
    const bindings = ownBindings();
    if (declared.isWrangler && Object.hasOwn(bindings, name)) return bindings[name];
    if (system.atTopLevel()) {
      record(name);
    } else if (!declared.isWrangler || host.find_env(name)) {
      // Frameworks probe dozens of unset names for each page, and `find_env` rules one out in a single host call.
      const value = host.get_env(name) ?? (SECRET_NAME.test(name) ? secretOf(name) : null);
      if (value) return textOf(value);
      if (find(name)[name] === "variable") return "";
      if (Object.hasOwn(bindings, name)) bound[name] = bindings[name];
    }
    if (Object.hasOwn(declared.vars, name)) {
      const value = declared.vars[name];
      return isText && typeof value !== "string" ? JSON.stringify(value) : value;
    }
    return Object.hasOwn(bindings, name) ? bindings[name] : undefined;
  }
  function configured() {
    if (!system.atTopLevel()) return Object.keys(find(""));
    reads.all = true;
    return [];
  }
  /** A secret that cannot be read is still listed, and throws only when its value is asked for. @param {any} name */
  function describe(name) {
    try {
      const value = read(name);
      return value === undefined ? undefined : { value, writable: true, enumerable: true, configurable: true };
    } catch (error) {
      if (!(error instanceof OramaError)) throw error;
      return { get: () => read(name), enumerable: true, configurable: true };
    }
  }
  const write = (name, value) => !!assigned.set(name, value);
  const proxy = new Proxy(
    {},
    {
      get: (target, name) => read(name) ?? target[name],
      has: (_, name) => describe(name) !== undefined,
      set: (_, name, value) => write(name, convert(value)),
      defineProperty: (_, name, { value }) => write(name, convert(value)),
      deleteProperty: (_, name) => write(name, undefined),
      ownKeys: () => [
        ...new Set([...configured(), ...Object.keys({ ...declared.vars, ...ownBindings() }), ...assigned.keys()]),
      ],
      getOwnPropertyDescriptor: (_, name) => describe(name),
    },
  );
  confidential.add(proxy);
  return proxy;
}

/** The `env` argument. */
export const environment = view();
/** `env` of `cloudflare:workers`. */
export const importedEnvironment = view();
export const processEnvironment = view(true);

export function nextTick(callback, ...args) {
  if (typeof callback !== "function") throw new TypeError("nextTick needs a function");
  queueMicrotask(() => callback(...args));
}

/** Installs a global `process` that does not look like Node's. Importing `node:process` replaces it. */
export function installProcess() {
  const value = { env: processEnvironment, nextTick, argv: [], version: "", versions: {} };
  Object.defineProperty(globalThis, "process", { value, writable: true, configurable: true });
}
