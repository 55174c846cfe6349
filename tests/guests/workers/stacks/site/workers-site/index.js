import { getAssetFromKV } from "@cloudflare/kv-asset-handler";

addEventListener("fetch", (event) =>
  event.respondWith(getAssetFromKV(event).catch(({ status }) => new Response("", { status }))),
);
