import manifest from "__STATIC_CONTENT_MANIFEST";
import { getAssetFromKV } from "@cloudflare/kv-asset-handler";

export default {
  fetch(request, env, ctx) {
    if (request.url.includes("guarded")) return new Response("", { status: 403 });
    const event = { request, waitUntil: (promise) => ctx.waitUntil(promise) };
    const options = { ASSET_NAMESPACE: env.__STATIC_CONTENT, ASSET_MANIFEST: JSON.parse(manifest) };
    return getAssetFromKV(event, options).catch(({ status }) => new Response("", { status }));
  },
};
