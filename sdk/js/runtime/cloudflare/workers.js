// The module `cloudflare:workers`.
export { importedEnvironment as env } from "../environment.js";
export { WorkerEntrypoint } from "../handlers.js";
export { waitUntil } from "../loop.js";

/** A class that can be imported and extended, since libraries do that for optional features, but not instantiated. */
const absent = (name, alternative) =>
  class {
    constructor() {
      throw new Error(`${name} of cloudflare:workers is not available on Orama: ${alternative}`);
    }
  };

export const DurableObject = absent("DurableObject", "use the database, or a function with `ws_persistent: true`");
export const WorkflowEntrypoint = absent(
  "WorkflowEntrypoint",
  "export a `workflow` handler, and start runs with workflows.start",
);
export const RpcStub = absent("RpcStub", "call other functions with invoke");

/** An empty class rather than a throwing stub, because libraries extend it for objects that also work locally. */
export class RpcTarget {}
