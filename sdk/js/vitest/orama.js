// @ts-check
// The module "orama" in tests: the runtime's own, with the classes and the event loop of Node.js.
import { storage as runtimeStorage } from "../runtime/orama.js";

export * from "../runtime/orama.js";
export { waitUntil } from "./background.js";

/** @type {typeof import("orama").storage} */
export const storage = {
  ...runtimeStorage,
  async put(name, content) {
    // The runtime can read only its own blobs and streams.
    const isForeign = content instanceof Blob || content instanceof ReadableStream;
    return runtimeStorage.put(name, isForeign ? await new Response(content).arrayBuffer() : content);
  },
};
