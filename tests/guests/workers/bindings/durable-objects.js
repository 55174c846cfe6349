// The Durable Object classes of the cases, and helpers that run a part of a case inside an object.
import { DurableObject } from "cloudflare:workers";

/** The functions that `Probe` can run. The Worker and its objects load the same modules, so the indexes agree. */
const parts = [];
/** Each object's constructor runs the function that the first word of its name selects. */
export const constructors = {};

/**
 * Makes a function callable in an object. Call this at the top level.
 * @param {(object: Probe, ...args: any[]) => unknown} part
 * @returns {(stub: any, ...args: any[]) => Promise<any>}
 */
export function remote(part) {
  const index = parts.push(part) - 1;
  return (stub, ...args) => stub.run(index, ...args);
}

/** A stub of a new object. @param {any} env */
export const fresh = (env, kind = "probe") => env.PROBE.getByName(`${kind} ${crypto.randomUUID()}`);

/** Another stub of the same object. @param {any} env @param {any} stub */
export const again = (env, stub) => env.PROBE.getByName(stub.name);

/** A case that runs in a new object. @param {(object: Probe, seed: number) => unknown} part */
export function inside(part) {
  const run = remote(part);
  return (env, _ctx, seed) => run(fresh(env), seed);
}

export const abort = remote(({ ctx }) => ctx.abort("reset by the case"));

/** Discards the instance of an object, and returns a working stub. @param {any} env @param {any} stub */
export async function restart(env, stub) {
  await abort(stub).catch(() => {});
  return again(env, stub);
}

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Polls until the result is truthy. @param {() => Promise<unknown>} check */
export async function until(check) {
  for (;;) {
    const result = await check();
    if (result) return result;
    await sleep(20);
  }
}

/** A JSON value that shows the types of a structured-clone value. @param {any} value */
export function describe(value, seen = []) {
  if (Object.is(value, -0)) return "-0";
  if (typeof value === "string") return JSON.stringify(value);
  if (typeof value !== "object" || value === null) return `${typeof value} ${value}`;
  if (seen.includes(value)) return `reference ${seen.indexOf(value)}`;
  seen.push(value);
  const type = value.constructor?.name;
  if (value instanceof ArrayBuffer) return [type, ...new Uint8Array(value)];
  if (ArrayBuffer.isView(value)) return [type, ...new Uint8Array(value.buffer, value.byteOffset, value.byteLength)];
  if (value instanceof Map || value instanceof Set) return [type, ...[...value].map((item) => describe(item, seen))];
  if (value instanceof Date) return [type, `${value.getTime()}`];
  if (value instanceof Error) return [type, value.name, value.message];
  if (!Array.isArray(value) && type !== "Object") return [type, String(value)];
  const entries = Object.entries(value).map(([key, item]) => [key, describe(item, seen)]);
  return [type, value.length ?? null, ...entries];
}

/** One value of each kind that can be stored and sent. */
export function cloneableValues() {
  const shared = { a: 1 };
  const cycle = { items: [] };
  cycle.items.push(cycle);
  const sparse = [1];
  sparse[3] = 4;
  const { buffer } = new Uint8Array([1, 2, 3, 4, 5, 6, 7, 8]);
  return [
    ...[null, true, 0, -0, 1.5, NaN, -Infinity, 2n ** 70n, -1n, "", "é😀\0", "\ud800", [], {}, [undefined], sparse],
    ...[{ a: undefined }, { b: { c: [1, "2", null] } }, JSON.parse('{"__proto__":1}'), { toJSON: 1 }, [-0], [NaN]],
    ...[new Date(5), new Date(NaN), /a+/giu, new Map([[shared, new Set([1, shared])]]), [shared, shared], cycle],
    ...[buffer, new Uint16Array(buffer, 2, 2), new DataView(buffer, 1, 3), new Float64Array([1]), new Uint8Array()],
    ...[new RangeError("far"), Object(1), Object("s"), Object(false), Object(3n)],
  ];
}

export class Probe extends DurableObject {
  field = "own";
  log = [];

  constructor(ctx, env) {
    super(ctx, env);
    this.storage = ctx.storage;
    this.sql = ctx.storage.sql;
    // On Miniflare, an object that its alarm wakes has no name.
    constructors[ctx.id.name?.split(" ")[0] ?? ctx.storage.kv.get("constructor")]?.(this);
  }

  run(index, ...args) {
    return parts[index](this, ...args);
  }

  echo(...args) {
    return args;
  }

  get property() {
    return { answer: 42 };
  }

  fetch(request) {
    return this.onFetch(request);
  }

  alarm(info) {
    return this.onAlarm?.(info);
  }

  webSocketMessage(socket, data) {
    return this.onMessage?.(socket, data);
  }

  webSocketClose(socket, code, reason, wasClean) {
    return this.onClose?.(socket, code, reason, wasClean);
  }
}

/** A class that extends nothing has only `fetch` and `alarm`. */
export class Plain {
  constructor(state, env) {
    this.state = state;
    this.env = env;
  }

  async fetch(request) {
    const count = ((await this.state.storage.get("count")) ?? 0) + 1;
    await this.state.storage.put("count", count);
    return Response.json({ count, url: request.url, hasEnv: "PROBE" in this.env });
  }

  method() {
    return 1;
  }
}
