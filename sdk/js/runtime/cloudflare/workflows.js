// The module `cloudflare:workflows`.
export { NonRetryableError } from "../platform.js";
