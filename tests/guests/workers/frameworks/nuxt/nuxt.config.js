export default defineNuxtConfig({
  compatibilityDate: "2026-06-01",
  nitro: { preset: "cloudflare_module", cloudflare: { deployConfig: true, nodeCompat: true } },
});
