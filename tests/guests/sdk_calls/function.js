// Makes the SDK call that its input names, and returns the result or the error. function.go and function.rs do the same.
import * as orama from "orama";
import { cache, db, durableObjects, sql, storage, workflows } from "orama";

/** @param {string} digits */
const integer = (digits) => (Number.isSafeInteger(Number(digits)) ? Number(digits) : BigInt(digits));

/** The input's value, in the type that a program would use. */
function naturalValue({ type, value = "" }) {
  if (type === "int" || type === "uint") return integer(value);
  if (type === "float") return Number(value);
  return type === "bytes" ? Uint8Array.fromHex(value) : value;
}

/** @param {unknown} value */
function printed(value) {
  if (value === undefined || value === null) return null;
  return value instanceof Uint8Array ? value.toHex() : String(value);
}

/** How a type is read. */
const FORMS = { int: "json", uint: "json", float: "json", text: "text", bytes: "bytes" };

/** @param {Promise<unknown>} call */
const nothing = (call) => call.then(() => null);

function callsOf(input) {
  const { name = "", other = "", type, ttl } = input;
  const value = naturalValue(input);
  const options = ttl ? { ttl } : {};
  const statement = () => sql(name, ...(input.args ?? (type ? [value] : [])));
  const none = { call: "none" };
  return {
    none: () => null,
    by_name() {
      const [first, method] = name.split(".");
      const member = Reflect.get({ ...orama, durableObjects }, first);
      return (method ? member[method] : member)(...input.args);
    },
    row_as_json: async () => JSON.stringify(await db.first(name)),
    row_into_cache: async () => cache.set("row", await db.first(name)),
    cache_set: () => cache.set(name, value, options),
    cache_set_if_absent: () => cache.setIfAbsent(name, value, options),
    cache_get: () => cache.get(name, FORMS[type]),
    cache_delete: () => cache.delete(name),
    cache_add: () => cache.add(name, type ? value : integer(value), options),
    storage_put: () => storage.put(name, value),
    storage_get: () => storage.get(name),
    storage_size: () => storage.size(name),
    storage_url: () => storage.url(name, options),
    storage_delete: () => storage.delete(name),
    storage_delete_shared: () => storage.delete(name, { shared: true }),
    secret: () => orama.secret(name),
    publish: () => orama.publish(name, value),
    publish_batch: () => orama.publishBatch([{ topic: name, data: value }]),
    broadcast: () => orama.broadcast(name, value),
    invoke: () => orama.invoke(name, { call: "echo", type, payload: value }),
    invoke_async: () => orama.invokeAsync(name, none),
    invoke_later: async () => (await orama.invokeAsync(name, none, { delay: ttl ?? 0 })).id,
    cancel_invocation: () => nothing(orama.cancelInvocation(name)),
    workflow_start: () => nothing(workflows.start(name, none)),
    workflow_get: () => nothing(workflows.get(name)),
    workflow_cancel: () => nothing(workflows.cancel(name)),
    workflow_signal: () => nothing(workflows.signal(name, other)),
    issue_token: () => orama.issueToken(name, options),
    hash_password: () => orama.hashPassword(value),
    check_password: () => orama.checkPassword(value, other),
    push: () => nothing(orama.push(name, { title: value, ...options })),
    fetch: async () => (await fetch(name)).status,
    send: () => orama.send(name, value),
    bridge: () => orama.bridge(name, other),
    unbridge: () => orama.unbridge(name, other),
    disconnect_user: () => orama.disconnectUser(name),
    unbridge_user: () => orama.unbridgeUser(name, other),
    set_state: () => orama.setState(name, other, value, options),
    clear_state: () => orama.clearState(name, other),
    states: async () => (await orama.states(name)).length,
    db_query: async () => Object.values((await db.first(statement())) ?? {})[0],
    db_execute: () => nothing(db.exec(statement())),
    db_transaction: () => nothing(db.transaction(statement())),
    db_begin: () => nothing(db.transaction((tx) => tx.exec(statement()))),
    db_batch: () => nothing(db.snapshot(statement())),
    exec_and_publish: () => nothing(db.execAndPublish(other, input.value ?? "", statement())),
  };
}

async function perform(input) {
  if (input.call === "echo") return input.payload;
  try {
    return { ok: printed(await callsOf(input)[input.call]()) };
  } catch (error) {
    return { code: error.code ?? null, message: error.message, outcome_unknown: error.outcomeUnknown ?? false };
  }
}

export default {
  async fetch(request) {
    // `request.json()` would round a large integer, as the standard says.
    const input = JSON.parse(await request.text(), (_, value, { source }) =>
      typeof value === "number" && /^-?\d+$/.test(source) ? integer(source) : value,
    );
    return Response.json(await perform(input));
  },
  message: ({ topic, bytes }) => cache.set(`event:${orama.env("LANGUAGE")}:${topic}`, `x${bytes.toHex()}`),
};
