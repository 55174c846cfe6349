// The module "orama". ../orama.d.ts declares and documents it.
import { host } from "orama:native";
import { contentOf } from "./blob.js";
import { asBytes } from "./body.js";
import { bytesOf, decode, encode, isBinary } from "./bytes.js";
import { durableObjects as namespaceOf } from "./declared.js";
import { isWorkers } from "./loop.js";
import { Operation, inObject } from "./operations.js";
import { OramaError, done, duration, jsonOrBytes, parsed, payload, readAs, seconds, textOf } from "./platform.js";
import { afterWrites, finishWrites } from "./sql-queue.js";
import { ReadableStream } from "./streams/readable.js";
import { Upload } from "./upload.js";

export { DurableObject } from "./cloudflare/workers.js";
export { db, sql } from "./database.js";
export { waitUntil } from "./loop.js";
export { NonRetryableError, OramaError, fail } from "./platform.js";
export {
  bridge,
  broadcast,
  clearState,
  disconnectUser,
  send,
  setState,
  socketClient,
  states,
  unbridge,
  unbridgeUser,
} from "./sockets.js";

export const env = (name) => textOf(host.get_env(name));
export const secret = (name) => textOf(host.get_secret(name));
export const requestId = () => /** @type {string} */ (textOf(host.get_request_id()));

/** By the result of `get_trigger`. Later numbers are the events of a socket. */
const TRIGGERS = /** @type {const} */ ([
  "http",
  "websocket",
  "topic",
  "cron",
  "function",
  "workflow",
  "queue",
  "object",
]);
export const trigger = () => TRIGGERS[host.get_trigger()] ?? "websocket";

export const caller = () => ({
  wallet: textOf(host.get_caller_wallet()),
  subject: textOf(host.get_caller_jwt_subject()),
  claim: (name) => textOf(host.get_caller_claim(name)),
});

export function commitWith(first, ...args) {
  if (!inObject) throw new OramaError("commitWith can only be called in a Durable Object");
  inObject.commitWith(first, args);
}

/** Returned by `cache_put_if_absent` when it has set the value. */
const SET = 1;

/** @type {typeof import("orama").cache} */
export const cache = {
  async get(key, form = "text") {
    const result = host.cache_get(key);
    const bytes = inObject ? await result : result;
    return bytes ? readAs(form, bytes) : undefined;
  },
  async set(key, value, { ttl } = {}) {
    const result = afterWrites().cache_put(key, payload(value), seconds(ttl));
    done("cache.set", inObject ? await result : result);
  },
  async setIfAbsent(key, value, { ttl } = {}) {
    const result = afterWrites().cache_put_if_absent(key, payload(value), seconds(ttl));
    return done("cache.setIfAbsent", inObject ? await result : result) === SET;
  },
  async delete(key) {
    const result = afterWrites().cache_delete(key);
    done("cache.delete", inObject ? await result : result);
  },
  add: async (key, by = 1, { ttl } = {}) =>
    ttl ? afterWrites().cache_incr_ttl(key, by, seconds(ttl)) : afterWrites().cache_incr_by(key, by),
};

/** The most that `storage_put` takes. */
const PUT_MAX_BYTES = 32 * 1024 * 1024;

/** Stores a file piece by piece, and returns its content ID. @param {string} name @param {Upload} upload */
async function putStreamed(name, upload) {
  const request = JSON.stringify({ op: "file", name: `${name}`.toWellFormed(), length: upload.length });
  const operation = new Operation(afterWrites().object_start(request, ""));
  const result = operation.next().catch((error) => {
    throw new OramaError(`storage.put failed: ${error.message}`);
  });
  try {
    const [frame] = await Promise.all([result, upload.sendTo(operation)]);
    return JSON.parse(decode(/** @type {import("./operations.js").Frame} */ (frame).data));
  } finally {
    operation.cancel();
    upload.cancel();
  }
}

/** @type {typeof import("orama").storage} */
export const storage = {
  async put(name, content) {
    if (content instanceof ReadableStream) return putStreamed(name, new Upload(content));
    const data = content instanceof Blob ? contentOf(content) : payload(content);
    if (data.length > PUT_MAX_BYTES) return putStreamed(name, new Upload(asBytes(data)));
    const result = afterWrites().storage_put(name, data);
    return decode(done("storage.put", inObject ? await result : result));
  },

  async get(cid, { from = 0, length } = {}) {
    const result = length === 0 ? null : host.storage_get(cid, from, length ?? 0);
    const bytes = inObject ? await result : result;
    if (bytes) return bytes;
    // The host returns null both for a failure and for an empty range.
    const size = inObject ? await host.storage_size(cid) : host.storage_size(cid);
    if (size < 0) return undefined;
    done("storage.get", from >= size || length === 0);
    return new Uint8Array();
  },

  async size(cid) {
    const size = inObject ? await host.storage_size(cid) : host.storage_size(cid);
    return size < 0 ? undefined : size;
  },

  async url(cid, { type = "", ttl } = {}) {
    const result = host.storage_url(cid, type, seconds(ttl));
    return decode(done("storage.url", inObject ? await result : result));
  },

  async delete(cid) {
    const result = afterWrites().storage_delete(cid);
    done("storage.delete", inObject ? await result : result);
  },
};

export async function publish(topic, message) {
  const result = afterWrites().pubsub_publish(topic, payload(message));
  done("publish", inObject ? await result : result);
}

export async function publishBatch(messages) {
  const base64 = (data) => (isBinary(data) ? bytesOf(data) : encode(/** @type {string} */ (payload(data)))).toBase64();
  const batch = messages.map(({ topic, data }) => ({ topic, data_base64: base64(data) }));
  const result = afterWrites().pubsub_publish_batch(JSON.stringify(batch));
  done("publishBatch", inObject ? await result : result);
}

/** The error of the invocation that has just failed, with a code such as "NOT_FOUND". */
function invokeError(message) {
  const { code } = JSON.parse(textOf(host.function_invoke_last_error()) ?? "{}");
  return new OramaError(`${message}; the log has the reason`, code);
}

/** The kind of frame in which `function_invoke_start` returns the output. The other one holds an error. */
const OUTPUT = 1;

async function invokeInParallel(name, input) {
  const result = afterWrites().function_invoke_start(name, input);
  const operation = new Operation(inObject ? await result : result);
  const { kind, data } = /** @type {import("./operations.js").Frame} */ (await operation.next());
  operation.cancel();
  if (kind === OUTPUT) return data;
  const { error, code } = JSON.parse(decode(data));
  host.log_error(`invoke: ${error}`);
  throw new OramaError(`${name} failed; the log has the reason`, code);
}

export async function invoke(name, input, form = "json") {
  if (isWorkers()) return readAs(form, await invokeInParallel(name, jsonOrBytes(input)));
  const output = host.function_invoke(name, jsonOrBytes(input));
  if (!output) throw invokeError(`${name} failed`);
  return readAs(form, output);
}

/** Sends a request about a scheduled invocation or a workflow run. In a Durable Object, it returns a promise. */
function durable(request, input) {
  const response = afterWrites().durable_request(JSON.stringify(request), jsonOrBytes(input));
  if (inObject) return Promise.resolve(response).then((bytes) => durableResult(request.op, bytes));
  return durableResult(request.op, response);
}

function durableResult(op, response) {
  const { result, error, code } = parsed(op, response);
  if (error) throw new OramaError(error, code);
  return result;
}

/** The next invocation replaces the host's last error, so this reads it at once. */
function invokeInBackground(name, input) {
  finishWrites();
  if (!host.function_invoke_async(name, input)) throw invokeError("invokeAsync was refused");
}

/** @returns {Promise<any>} */
export async function invokeAsync(name, input, rawOptions) {
  if (rawOptions) {
    // The host rejects unknown options.
    const options = { ...rawOptions, delay: duration(rawOptions.delay) };
    if (rawOptions.at != null) options.at = new Date(rawOptions.at).toISOString();
    const result = durable({ op: "invoke", function: name, options }, input);
    const { invocation_id, duplicate = false } = inObject ? await result : result;
    return { id: invocation_id, duplicate };
  }
  if (inObject) await inObject.later(invokeInBackground, name, jsonOrBytes(input));
  else invokeInBackground(name, jsonOrBytes(input));
}

export const cancelInvocation = async (id) => durable({ op: "cancel_invocation", id });

/** @type {typeof import("orama").workflows} */
export const workflows = {
  start: async (name, input, { id } = {}) => durable({ op: "start", function: name, id }, input),
  signal: async (id, name, value) => durable({ op: "signal", id, name }, value),
  get: async (id) => durable({ op: "get", id }),
  cancel: async (id) => durable({ op: "cancel", id }),
};

/** @type {typeof import("orama").durableObjects} */
export function durableObjects(className, options) {
  if (!namespaceOf) throw new Error('import this function by its name: `import { durableObjects } from "orama"`');
  const owner = options?.function ?? null;
  if (typeof className !== "string" || typeof options === "string" || typeof (owner ?? "") !== "string")
    throw new TypeError('durableObjects takes names, as in durableObjects("Counter", { function: "other" })');
  return namespaceOf({ function: owner, class: className });
}

/** @type {typeof import("orama").issueToken} */
export async function issueToken(subject, { claims, ttl } = {}) {
  const request = { subject, custom: claims, expires_in: seconds(ttl) || undefined };
  const result = host.issue_token(JSON.stringify(request));
  const { access_token, error } = parsed("issueToken", inObject ? await result : result);
  if (error) throw new OramaError(error);
  return access_token;
}

function checkedPassword(password) {
  if (typeof password !== "string") throw new TypeError("a password is a string");
  return password;
}

export const hashPassword = async (password) =>
  decode(done("hashPassword", host.hash_password(checkedPassword(password))));
export const checkPassword = async (password, hash) => host.check_password(checkedPassword(password), hash ?? "") === 1;

/** @type {typeof import("orama").push} */
export async function push(user, { pushToken, ...notification }) {
  const result = afterWrites().push_send_v2(user, JSON.stringify({ ...notification, push_token: pushToken }));
  const report = parsed("push", inObject ? await result : result);
  const deliveries = (report.results ?? []).map(({ device_id, ...rest }) => ({ deviceId: device_id, ...rest }));
  if (report.ok) return deliveries;
  const failed = deliveries.find(({ success, unregistered }) => !success && !unregistered);
  const message =
    report.error ?? (failed ? `device ${failed.deviceId} was not reached: ${failed.message}` : "not sent");
  throw Object.assign(new OramaError(message), { deliveries });
}
