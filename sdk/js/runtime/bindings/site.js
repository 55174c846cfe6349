// The bindings of Workers Sites: a read-only KV namespace over the static assets, and the key of each path.
import { Response } from "../response.js";
import { contentOf } from "./assets.js";

/** @param {[path: string, hash: string, size: number][]} entries */
export default function site(entries) {
  const files = new Map(
    entries.map(([path, hash, size]) => [path.replace(/(\.[^./]*)?$/, `.${hash}$1`), { path, size }]),
  );

  /** @param {unknown} key @param {any} [options] */
  async function get(key, options) {
    const type = typeof options === "string" ? options : (options?.type ?? "text");
    if (!["text", "json", "arrayBuffer", "stream"].includes(type)) throw new TypeError(`unknown type ${type}`);
    const file = files.get(`${key}`);
    if (!file) return null;
    const response = new Response(contentOf(file.path, file.size));
    return type === "stream" ? response.body : response[type]();
  }

  async function readOnly() {
    throw new TypeError("the files of a site cannot be changed");
  }

  const namespace = {
    get,
    /** @param {unknown} key @param {unknown} [options] */
    getWithMetadata: async (key, options) => ({ value: await get(key, options), metadata: null, cacheStatus: null }),
    /** @param {{ prefix?: string, cursor?: string, limit?: number }} [options] */
    async list({ prefix, cursor, limit = 1000 } = {}) {
      const names = [...files.keys()].filter((key) => key.startsWith(prefix ?? "") && key > (cursor ?? "")).sort();
      const keys = names.slice(0, limit).map((name) => ({ name }));
      return names.length > limit
        ? { keys, list_complete: false, cursor: names[limit - 1] }
        : { keys, list_complete: true };
    },
    put: readOnly,
    delete: readOnly,
  };
  const manifest = Object.fromEntries([...files].map(([key, { path }]) => [path, key]));
  return { __STATIC_CONTENT: namespace, __STATIC_CONTENT_MANIFEST: JSON.stringify(manifest) };
}
