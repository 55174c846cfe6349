// The host functions that a Durable Object defers, with their checks. Each throws an `OramaError` if it fails.
//
// The next call replaces the host's last error. So an object defers these functions whole, and they return promises.
import { host } from "orama:native";
import { OramaError, lastError, parsed, throwLastError, unlessFailed } from "./platform.js";

/** @typedef {string | Uint8Array} Data */

/** Parses JSON that may hold an `error`, whose details are in the last error. @param {Uint8Array | null} bytes */
function envelope(bytes) {
  const response = parsed(bytes);
  if (!response.error) return response;
  const details = lastError();
  throw new OramaError(response.error, response.code ?? details?.code ?? "INTERNAL", details?.outcomeUnknown);
}

export const calls = {
  /** @param {string} key */
  cache_get: (key) => host.cache_get(key) ?? unlessFailed(null),
  /** @param {string} key @param {Data} value @param {number} ttl */
  cache_put: (key, value, ttl) => host.cache_put(key, value, ttl) || throwLastError(),
  /** @param {string} key @param {Data} value @param {number} ttl */
  cache_put_if_absent: (key, value, ttl) => host.cache_put_if_absent(key, value, ttl) || throwLastError(),
  /** @param {string} key */
  cache_delete: (key) => host.cache_delete(key) || throwLastError(),
  /** @param {string} key @param {any} by A number or a BigInt. */
  cache_incr_by: (key, by) => host.cache_incr_by(key, by) || unlessFailed(0),
  /** @param {string} key @param {any} by @param {number} ttl */
  cache_incr_ttl: (key, by, ttl) => host.cache_incr_ttl(key, by, ttl) || unlessFailed(0),

  /** @param {string} name @param {Data} content */
  storage_put: (name, content) => host.storage_put(name, content) ?? throwLastError(),
  /** @param {string} cid @param {number} from @param {number} length */
  storage_get: (cid, from, length) => host.storage_get(cid, from, length) ?? unlessFailed(null),
  /** @param {string} cid */
  storage_size(cid) {
    const size = host.storage_size(cid);
    return size < 0 ? unlessFailed(undefined) : size;
  },
  /** @param {string} cid @param {string} type @param {number} ttl */
  storage_url: (cid, type, ttl) => host.storage_url(cid, type, ttl) ?? throwLastError(),
  /** @param {string} cid @param {boolean} isShared */
  storage_delete: (cid, isShared) =>
    (isShared ? host.storage_delete(cid) : host.storage_delete_unshared(cid)) || throwLastError(),

  /** @param {string} topic @param {Data} message */
  pubsub_publish: (topic, message) => host.pubsub_publish(topic, message) || throwLastError(),
  /** @param {string} messages */
  pubsub_publish_batch: (messages) => host.pubsub_publish_batch(messages) || throwLastError(),
  /** @param {string} name @param {Data} input */
  function_invoke_start: (name, input) => host.function_invoke_start(name, input) || throwLastError(),
  /** @param {string} request @param {Data} input */
  durable_request: (request, input) => envelope(host.durable_request(request, input)).result,
  /** @param {string} request */
  issue_token: (request) => envelope(host.issue_token(request)),
  /** @param {string} user @param {string} notification */
  push_send_v2(user, notification) {
    const report = parsed(host.push_send_v2(user, notification));
    return { report, details: report.ok ? undefined : lastError() };
  },

  /** @param {string} client @param {Data} data @param {boolean} isBinary */
  ws_send_as: (client, data, isBinary) => host.ws_send_as(client, data, isBinary) || throwLastError(),
  /** @param {string} topic @param {Data} data */
  ws_broadcast: (topic, data) => host.ws_broadcast(topic, data) || throwLastError(),
  /** @param {string} client @param {string} topic */
  ws_pubsub_bridge: (client, topic) => host.ws_pubsub_bridge(client, topic) || throwLastError(),
  /** @param {string} client @param {string} topic */
  ws_pubsub_unbridge: (client, topic) => host.ws_pubsub_unbridge(client, topic) || throwLastError(),
  /** @param {string} subject @param {string} topic */
  ws_pubsub_unbridge_user: (subject, topic) => host.ws_pubsub_unbridge_user(subject, topic) || throwLastError(),
  /** @param {string} subject */
  ws_disconnect_user: (subject) => host.ws_disconnect_user(subject) || throwLastError(),
  /** @param {string} topic @param {string} key @param {Data} value @param {number} ttl In milliseconds. */
  ephemeral_state_set: (topic, key, value, ttl) => host.ephemeral_state_set(topic, key, value, ttl) || throwLastError(),
  /** @param {string} topic @param {string} key */
  ephemeral_state_clear: (topic, key) => host.ephemeral_state_clear(topic, key) || throwLastError(),
  /** @param {string} topic */
  ephemeral_state_list: (topic) => parsed(host.ephemeral_state_list(topic)).entries,
};
