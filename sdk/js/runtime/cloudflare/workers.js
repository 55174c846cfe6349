// The module `cloudflare:workers`.
import { absent } from "../platform.js";

export { importedEnvironment as env } from "../environment.js";
export { WorkerEntrypoint } from "../handlers.js";
export { waitUntil } from "../loop.js";

export const DurableObject = absent(
  "DurableObject of cloudflare:workers",
  "use the database, or a function with `ws_persistent: true`",
);
export const WorkflowEntrypoint = absent(
  "WorkflowEntrypoint of cloudflare:workers",
  "export a `workflow` handler, and start runs with workflows.start",
);
export const RpcStub = absent("RpcStub of cloudflare:workers", "call other functions with invoke");

/** An empty class rather than a throwing stub, because libraries extend it for objects that also work locally. */
export class RpcTarget {}
