// The binding of a Durable Object class, which creates ids and stubs.
import { host } from "orama:native";
import { decode } from "../../bytes.js";
import { throwLastError } from "../../platform.js";
import { Connection } from "./connection.js";
import { DurableObjectId, wrongArgument } from "./id.js";
import { Stub } from "./stub.js";

/** The kinds of `durable_id`. */
const [UNIQUE, FROM_NAME, FROM_TEXT] = [0, 1, 2];
/** The first byte of its result, unless that is 0. */
const [FAILED, TAKES_JSON] = [1, 2];
/** An object is not told a name of more than 1024 bytes, so a longer one need not be sent. */
const NAME_MAX = 1024;

/** @type {WeakSet<DurableObjectId>} The ids of objects in Go and Rust. */
const takingJson = new WeakSet();

/** @type {() => never} */
function rejectJurisdiction() {
  throw new Error("Jurisdictions of Durable Objects are not supported on Orama: objects live on the cluster's nodes");
}

/** @param {string} method @param {unknown} value */
function stringArgument(method, value) {
  if (value === undefined) throw wrongArgument(method, "DurableObjectNamespace", "string");
  return `${value}`.toWellFormed();
}

class DurableObjectNamespace {
  /** The JSON that names the class to the host. */
  #binding;

  /** @param {string} binding */
  constructor(binding) {
    this.#binding = binding;
  }

  /** @param {number} kind @param {string} input */
  #id(kind, input) {
    const result = host.durable_id(this.#binding, kind, input) ?? throwLastError();
    const text = decode(result.subarray(1));
    if (result[0] === FAILED) throw kind === FROM_TEXT ? new TypeError(text) : new Error(text);
    const id = new DurableObjectId(text, kind === FROM_NAME ? input : undefined);
    if (result[0] === TAKES_JSON) takingJson.add(id);
    return id;
  }

  /** @param {{ jurisdiction?: string | null }} [options] */
  newUniqueId(options) {
    if ((options?.jurisdiction ?? null) !== null) rejectJurisdiction();
    return this.#id(UNIQUE, "");
  }

  /** @param {string} name */
  idFromName(name) {
    return this.#id(FROM_NAME, stringArgument("idFromName", name));
  }

  /** @param {string} text */
  idFromString(text) {
    return this.#id(FROM_TEXT, stringArgument("idFromString", text));
  }

  /** Options such as `locationHint` have no effect. @param {DurableObjectId} id */
  get(id) {
    if (!(id instanceof DurableObjectId)) throw wrongArgument("get", "DurableObjectNamespace", "DurableObjectId");
    const name = id.name === undefined || id.name.length > NAME_MAX ? "" : `,"name":${JSON.stringify(id.name)}`;
    return new Stub(id, new Connection(`${this.#binding.slice(1, -1)},"id":"${id}"${name}`, takingJson.has(id)));
  }

  /** @param {string} name */
  getByName(name) {
    return this.get(this.#id(FROM_NAME, stringArgument("getByName", name)));
  }

  /** @param {string | null} [jurisdiction] */
  jurisdiction(jurisdiction) {
    if ((jurisdiction ?? null) !== null) rejectJurisdiction();
    return this;
  }

  get [Symbol.toStringTag]() {
    return "DurableObjectNamespace";
  }
}

/**
 * Calls no host function, because it runs at the top level.
 * @param {{ function: string | null, class: string }} binding A null function is the script's own.
 */
export function durableObjects(binding) {
  return new DurableObjectNamespace(JSON.stringify({ function: binding.function, class: binding.class }));
}
