// A version's settings, by their keys in function.yaml.
import { card, facts, format, h, text } from "../../ui.js";

/** @typedef {Schemas["FunctionInfo"]} Version */

/** Fields of a version that are not settings. Any other field is shown, so a new setting needs no change here. */
const METADATA =
  /^(id|name|namespace|version|status|settings|env_keys|engine|bindings|start|calls|canary.*|last_used|urls|rolled_back_from|wasm_.*|pages_cid|.*ed_(at|by))$/;

/** @type {Record<string, string>} */
const KEYS = {
  is_public: "public",
  is_internal: "internal",
  memory_limit_mb: "memory",
  timeout_seconds: "timeout",
  retry_count: "retry.count",
  retry_delay_seconds: "retry.delay",
  pubsub_topics: "topics",
  cron_expressions: "schedules",
};

/** @param {unknown} value @returns {string} */
const plain = (value) =>
  Array.isArray(value) ? value.map(plain).join(", ") : value instanceof Object ? JSON.stringify(value) : String(value);

/** @param {Schemas["QueueConsumer"]} consumer */
export const describeConsumer = ({ max_batch_size, max_batch_timeout, max_retries, dead_letter_queue }) =>
  `batches of up to ${max_batch_size} within ${max_batch_timeout} s, ${max_retries} retries` +
  (dead_letter_queue ? `, then to ${dead_letter_queue}` : "");

/** @param {Version} version @returns {Record<string, string>} */
export function settingsOf(version) {
  const { env_vars, ...more } = version.settings ?? {};
  const entries = Object.entries({ ...version, ...more }).filter(([field]) => !METADATA.test(field));
  const unit = (/** @type {string} */ field) =>
    field.endsWith("_mb") ? " MiB" : field.endsWith("_seconds") ? " s" : "";
  return Object.fromEntries(entries.map(([field, value]) => [KEYS[field] ?? field, plain(value) + unit(field)]));
}

/** @param {Version} version */
export function settingsTab(version) {
  const variables = Object.entries(version.settings?.env_vars ?? {}).map(([name, value]) => [
    name,
    h("span.mono", text(value)),
  ]);
  const none = h("p.muted", "None. Set them under ", h("code", "env"), " in function.yaml.");
  const module = facts({
    Size: format.bytes(version.wasm_bytes ?? 0),
    "Content ID": h("span.mono", version.wasm_cid),
    "JavaScript engine": version.engine,
    "Static assets": version.pages_cid && h("span.mono", version.pages_cid),
    "Starts from":
      version.start && (version.start.snapshot ? "A snapshot" : `The beginning. ${version.start.reason ?? ""}`),
  });
  return [
    card("Settings", facts(settingsOf(version)), h("small.muted", "To change them, edit function.yaml and deploy.")),
    version.bindings && card("Bindings", facts(version.bindings)),
    card("Environment variables", variables.length ? facts(Object.fromEntries(variables)) : none),
    card("Module", module),
  ];
}
