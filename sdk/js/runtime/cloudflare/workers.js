// The module `cloudflare:workers`.
import { absent } from "../platform.js";

export { importedEnvironment as env } from "../environment.js";
export { WorkerEntrypoint, ownExports as exports } from "../handlers.js";
export { waitUntil } from "../loop.js";

/** The base class of a Durable Object whose methods can be called by RPC. */
export class DurableObject {
  constructor(ctx, env) {
    if (typeof ctx !== "object" || ctx === null)
      throw new TypeError("a DurableObject needs its `ctx`: call `super(ctx, env)`, and get objects from a binding");
    this.ctx = ctx;
    this.env = env;
  }
}

/** The base class of a workflow. ../bindings/workflow-binding.js calls its `run`. */
export class WorkflowEntrypoint {
  /** @param {unknown} ctx @param {unknown} env */
  constructor(ctx, env) {
    this.ctx = ctx;
    this.env = env;
  }
}

export const RpcStub = absent("RpcStub of cloudflare:workers", "call a WorkerEntrypoint through a service binding");

/** An empty class rather than a throwing stub, because libraries extend it for objects that also work locally. */
export class RpcTarget {}
