// The caller's side of a service binding, and of the entrypoints in `ctx.exports`.
import { host } from "orama:native";
import { Connection } from "../durable-objects/connection.js";
import { RemoteStub } from "../durable-objects/stub.js";
import { writeProps } from "./props.js";

/**
 * @typedef {object} Target
 * @property {string | null} function Null for the script's own function.
 * @property {string | null} entrypoint Null for the default export.
 * @property {unknown} [props]
 * @property {boolean} [loopback] Whether it bypasses the static assets.
 */

class ServiceConnection extends Connection {
  /** @param {string} request @param {string | Uint8Array} message */
  startCall(request, message) {
    return host.service_call_start(request, message);
  }
}

class Fetcher extends RemoteStub {
  connect() {
    throw new Error("connect() to a service is not supported on Orama: use fetch()");
  }

  get [Symbol.toStringTag]() {
    return "Fetcher";
  }
}

/** Calls no host function, because it runs at the top level. @param {Target} target */
export function service({ props, ...target }) {
  const json = JSON.stringify({ ...target, props: props === undefined || props === null ? null : writeProps(props) });
  return new Fetcher(new ServiceConnection(json.slice(1, -1)));
}

/**
 * The stub of one of the script's own entrypoints. Calling it gives another stub, with `props`.
 * @param {string} entrypoint
 */
export function loopback(entrypoint) {
  const target = { function: null, entrypoint, loopback: true };
  const stub = service(target);
  const withOptions = (/** @type {{ props?: unknown }} */ { props } = {}) => {
    if (props !== undefined && Object(props) !== props) throw new TypeError("`props` must be an object");
    return service({ ...target, props });
  };
  return new Proxy(withOptions, { get: (_, key) => (key === "fetch" ? stub.fetch.bind(stub) : stub[key]) });
}
