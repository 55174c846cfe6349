// @ts-check
// The module "orama" in tests: the runtime's own, with the classes and the event loop of Node.js.
import { storage as runtimeStorage } from "../runtime/orama.js";

export * from "../runtime/orama.js";
export { waitUntil } from "./background.js";

/** @type {typeof import("orama").storage} */
export const storage = {
  ...runtimeStorage,
  async put(name, content) {
    // The runtime can read only its own blobs, streams and bodies.
    const isForeign = content instanceof Blob || content instanceof ReadableStream;
    const body = isForeign ? new Response(content) : content;
    const hasBody = body instanceof Response || body instanceof Request;
    return runtimeStorage.put(name, hasBody ? await body.arrayBuffer() : body);
  },
};
