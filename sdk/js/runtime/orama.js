// The module "orama". ../orama.d.ts declares and documents it.
import { host } from "orama:native";
import {
  byteCount,
  described,
  integer,
  invalid,
  noOptions,
  optionsOf,
  seconds,
  text,
  ttlOf,
  typeOf,
} from "./arguments.js";
import { contentOf } from "./blob.js";
import { Body, asBytes, takeContent } from "./body.js";
import { decode } from "./bytes.js";
import { durableObjects as namespaceOf } from "./declared.js";
import { jsonOrBytes, payload, readerOf, toJson } from "./encoder.js";
import { calls } from "./host-calls.js";
import { Operation, inObject } from "./operations.js";
import { OramaError, duration, errorIn, textOf, throwLastError, unlessFailed } from "./platform.js";
import { afterWrites, finishWrites } from "./sql-queue.js";
import { ReadableStream } from "./streams/readable.js";
import { Upload } from "./upload.js";

export { DurableObject } from "./cloudflare/workers.js";
export { db } from "./database.js";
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
export { sql } from "./statement.js";

/** @param {Uint8Array | null} bytes The result of a host function that is empty if something is absent. */
const optionalText = (bytes) => (bytes ? decode(bytes) : unlessFailed(undefined));

export function env(name, options = undefined) {
  noOptions(options, "env");
  return optionalText(host.get_env(text(name, "the name")));
}

export function secret(name, options = undefined) {
  noOptions(options, "secret");
  return optionalText(host.get_secret(text(name, "the name")));
}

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

/** @param {string} name */
const claim = (name) => optionalText(host.get_caller_claim(text(name, "the name")));
// The encoder rejects functions, but the result of `caller` can be stored and sent.
claim.toJSON = () => undefined;

export const caller = () => ({
  wallet: optionalText(host.get_caller_wallet()),
  subject: optionalText(host.get_caller_jwt_subject()),
  claim,
});

export function commitWith(first, ...args) {
  if (!inObject) throw new OramaError("commitWith can only be called in a Durable Object", "UNSUPPORTED");
  inObject.commitWith(first, args);
}

/** Returned by `cache_put_if_absent` when it has set the value. */
const SET = 1;

/** @type {typeof import("orama").cache} */
export const cache = {
  async get(key, form = "text", options = undefined) {
    noOptions(options, "cache.get");
    const read = readerOf(form);
    // Such as an absent cookie. Nothing can be stored under it.
    if (key == null) return undefined;
    const result = calls.cache_get(text(key, "the key"));
    const bytes = inObject ? await result : result;
    return bytes ? read(bytes) : undefined;
  },
  async set(key, value, options) {
    const ttl = options ? seconds(ttlOf(options, "cache.set")) : 0;
    const result = afterWrites().cache_put(text(key, "the key"), payload(value), ttl);
    if (inObject) await result;
  },
  async setIfAbsent(key, value, options) {
    const ttl = options ? seconds(ttlOf(options, "cache.setIfAbsent")) : 0;
    const result = afterWrites().cache_put_if_absent(text(key, "the key"), payload(value), ttl);
    return (inObject ? await result : result) === SET;
  },
  async delete(key, options = undefined) {
    noOptions(options, "cache.delete");
    const result = afterWrites().cache_delete(text(key, "the key"));
    if (inObject) await result;
  },
  /** @param {string} key @param {number | bigint} by @param {unknown} [options] @returns {Promise<any>} */
  async add(key, by = 1, options = undefined) {
    const ttl = options ? seconds(ttlOf(options, "cache.add") ?? 0) : 0;
    const step = by === 1 ? 1 : integer(by);
    key = text(key, "the key");
    const result = ttl ? afterWrites().cache_incr_ttl(key, step, ttl) : afterWrites().cache_incr_by(key, step);
    const sum = inObject ? await result : result;
    return typeof by === "bigint" ? BigInt(sum) : sum;
  },
};

/** The most that `storage_put` takes. */
const PUT_MAX_BYTES = 32 * 1024 * 1024;

/** Stores a file piece by piece, and returns its content ID. @param {string} name @param {Upload} upload */
async function putStreamed(name, upload) {
  const request = JSON.stringify({ op: "file", name: name.toWellFormed(), length: upload.length });
  afterWrites();
  const operation = new Operation(host.object_start(request, "") || throwLastError());
  const result = operation.next().catch((error) => {
    throw new OramaError(`storage.put failed: ${error.message}`, "INTERNAL");
  });
  try {
    const [frame] = await Promise.all([result, upload.sendTo(operation)]);
    return JSON.parse(decode(/** @type {import("./operations.js").Frame} */ (frame).data));
  } finally {
    operation.cancel();
    upload.cancel();
  }
}

/** @param {unknown} content @returns {string | Uint8Array | ReadableStream} */
function fileContent(content) {
  if (typeof content === "string" || content instanceof ReadableStream) return content;
  if (content instanceof Blob) return contentOf(content);
  if (content instanceof Body) return takeContent(content) ?? "";
  if (content === undefined || content === null) throw invalid(`the content of a file cannot be ${content}`);
  return jsonOrBytes(content);
}

/** `cids.map(storage.get)` passes an index and the array. @param {unknown} options @param {unknown} list */
const unlessIndex = (options, list) => (Array.isArray(list) ? undefined : options);

/** @type {typeof import("orama").storage} */
export const storage = {
  async put(name, content, options = undefined) {
    noOptions(options, "storage.put");
    name = text(name, "the name");
    const data = fileContent(content);
    if (data instanceof ReadableStream) return putStreamed(name, new Upload(data));
    if (data.length > PUT_MAX_BYTES) return putStreamed(name, new Upload(asBytes(data)));
    const result = afterWrites().storage_put(name, data);
    return decode(inObject ? await result : result);
  },

  async get(cid, options, list = undefined) {
    if (cid == null) return undefined;
    cid = text(cid, "the content ID");
    const part = optionsOf(unlessIndex(options, list), "storage.get", ["from", "length"]);
    const from = byteCount(part.from ?? 0, "from");
    const length = (part.length ?? Infinity) === Infinity ? undefined : byteCount(part.length, "length");
    const result = length === 0 ? null : calls.storage_get(cid, from, length ?? 0);
    const bytes = inObject ? await result : result;
    if (bytes) return bytes;
    // The host returns null both for an absent file and for an empty range.
    const size = inObject ? await calls.storage_size(cid) : calls.storage_size(cid);
    return size !== undefined && (from >= size || length === 0) ? new Uint8Array() : undefined;
  },

  async size(cid, options = undefined) {
    noOptions(options, "storage.size");
    return cid == null ? undefined : calls.storage_size(text(cid, "the content ID"));
  },

  async url(cid, options, list = undefined) {
    const { type, ttl } = optionsOf(unlessIndex(options, list), "storage.url", ["ttl", "type"]);
    const result = calls.storage_url(text(cid, "the content ID"), text(type ?? "", "the type"), seconds(ttl));
    return decode(inObject ? await result : result);
  },

  async delete(cid, options, list = undefined) {
    const { shared } = optionsOf(unlessIndex(options, list), "storage.delete", ["shared"]);
    const result = afterWrites().storage_delete(text(cid, "the content ID"), shared === true);
    if (inObject) await result;
  },
};

export async function publish(topic, message, options = undefined) {
  noOptions(options, "publish");
  const result = afterWrites().pubsub_publish(text(topic, "the topic"), payload(message));
  if (inObject) await result;
}

export async function publishBatch(messages, options = undefined) {
  noOptions(options, "publishBatch");
  if (!Array.isArray(messages)) throw invalid(`publishBatch takes an array, not ${described(messages)}`);
  const batch = messages.map((message) => {
    const { topic, data } = optionsOf(message, "a message of publishBatch", ["topic", "data"]);
    return { topic: text(topic, "the topic"), data_base64: asBytes(payload(data)).toBase64() };
  });
  const result = afterWrites().pubsub_publish_batch(JSON.stringify(batch));
  if (inObject) await result;
}

/** The kind of frame in which `function_invoke_start` returns the output. The other one holds an error. */
const OUTPUT = 1;

export async function invoke(name, input, form = "json", options = undefined) {
  noOptions(options, "invoke");
  const read = readerOf(form);
  name = text(name, "the function's name");
  const bytes = jsonOrBytes(input);
  const result = afterWrites().function_invoke_start(name, bytes);
  const operation = new Operation(inObject ? await result : result);
  const { kind, data } = /** @type {import("./operations.js").Frame} */ (await operation.next());
  operation.cancel();
  if (kind === OUTPUT) return read(data);
  const error = errorIn(JSON.parse(decode(data)));
  host.log_error(`invoke: ${error.message}`);
  throw error;
}

/** Sends a request about a scheduled invocation or a workflow run. In a Durable Object, it returns a promise. */
const durable = (request, input) => afterWrites().durable_request(toJson(request), jsonOrBytes(input));

function invokeInBackground(name, input) {
  finishWrites();
  if (!host.function_invoke_async(name, input)) throwLastError();
}

/** @param {any} options */
function invokeOptionsOf(options) {
  if (typeOf(options) !== "Object")
    throw invalid(`invokeAsync takes an object with delay, at, id, key, not ${described(options)}`);
  const { delay, at } = optionsOf(options, "invokeAsync", ["delay", "at", "id", "key"]);
  if (typeof delay === "number") seconds(delay, "delay");
  const time = at === undefined || at === null ? undefined : new Date(at);
  if (time && Number.isNaN(time.getTime())) throw invalid("`at` is not a valid time", RangeError);
  return { ...options, delay: duration(delay), at: time };
}

/** @returns {Promise<any>} */
export async function invokeAsync(name, input, options) {
  name = text(name, "the function's name");
  if (options) {
    const result = durable({ op: "invoke", function: name, options: invokeOptionsOf(options) }, input);
    const { invocation_id, duplicate = false } = inObject ? await result : result;
    return { id: invocation_id, duplicate };
  }
  if (inObject) await inObject.later(invokeInBackground, name, jsonOrBytes(input));
  else invokeInBackground(name, jsonOrBytes(input));
}

export async function cancelInvocation(id, options = undefined) {
  noOptions(options, "cancelInvocation");
  return durable({ op: "cancel_invocation", id: text(id, "the ID") });
}

/** @type {typeof import("orama").workflows} */
export const workflows = {
  async start(name, input, options) {
    const { id } = optionsOf(options, "workflows.start", ["id"]);
    return durable({ op: "start", function: text(name, "the function's name"), id }, input);
  },
  async signal(id, name, value, options = undefined) {
    noOptions(options, "workflows.signal");
    return durable({ op: "signal", id: text(id, "the ID"), name: text(name, "the signal's name") }, value);
  },
  async get(id, options = undefined) {
    noOptions(options, "workflows.get");
    return durable({ op: "get", id: text(id, "the ID") });
  },
  async cancel(id, options = undefined) {
    noOptions(options, "workflows.cancel");
    return durable({ op: "cancel", id: text(id, "the ID") });
  },
};

/** @type {typeof import("orama").durableObjects} */
export function durableObjects(className, options) {
  if (!namespaceOf) throw new Error('import this function by its name: `import { durableObjects } from "orama"`');
  const owner = options?.function ?? null;
  if (typeof className !== "string" || typeof options === "string" || typeof (owner ?? "") !== "string")
    throw invalid('durableObjects takes names, as in durableObjects("Counter", { function: "other" })');
  optionsOf(options, "durableObjects", ["function"]);
  return namespaceOf({ function: owner, class: className });
}

/** @type {typeof import("orama").issueToken} */
export async function issueToken(subject, options) {
  const { claims, ttl } = optionsOf(options, "issueToken", ["ttl", "claims"]);
  const request = { subject: text(subject, "the user"), custom: claims, expires_in: seconds(ttl) || undefined };
  const result = calls.issue_token(toJson(request));
  return (inObject ? await result : result).access_token;
}

function checkedPassword(password) {
  if (typeof password !== "string") throw invalid("a password is a string");
  return password;
}

export async function hashPassword(password, options = undefined) {
  noOptions(options, "hashPassword");
  return decode(host.hash_password(checkedPassword(password)) ?? throwLastError());
}

export async function checkPassword(password, hash, options = undefined) {
  noOptions(options, "checkPassword");
  return host.check_password(checkedPassword(password), text(hash || "", "the hash")) === 1 || unlessFailed(false);
}

/** The fields of `Notification`, and then those that only the HTTP API documents. */
const NOTIFICATION = [
  ...["title", "body", "priority", "channel", "sound", "badge", "data", "ttl", "click", "pushToken"],
  ...["push_token", "target_provider", "exclude_provider", "message_id"],
];

/** @type {typeof import("orama").push} */
export async function push(user, notification, options = undefined) {
  noOptions(options, "push");
  if (!notification) throw invalid(`push takes a notification, not ${described(notification)}`);
  const { pushToken, ...fields } = optionsOf(notification, "push", NOTIFICATION);
  const json = toJson({ ...fields, push_token: pushToken ?? fields.push_token });
  const result = afterWrites().push_send_v2(text(user, "the user"), json);
  const { report, details } = inObject ? await result : result;
  const deliveries = (report.results ?? []).map(({ device_id, ...rest }) => ({ deviceId: device_id, ...rest }));
  if (report.ok && report.error) throw new OramaError(report.error, "NOT_CONFIGURED");
  if (report.ok) return deliveries;
  const failed = deliveries.find(({ success, unregistered }) => !success && !unregistered);
  const message =
    report.error ?? (failed ? `device ${failed.deviceId} was not reached: ${failed.message}` : "not sent");
  throw Object.assign(new OramaError(message, details?.code ?? "INTERNAL", details?.outcomeUnknown), { deliveries });
}
