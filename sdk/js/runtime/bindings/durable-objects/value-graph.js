// Converts any structured-clone value to JSON and binary data, and back. This is part of the stored format.
//
// A graph is an array: the slot of the value itself, and then one node for each object.
// - A slot is a JSON primitive, `[index]` of a node, `["undefined"]`, `["number", "NaN"]` or `["bigint", "1"]`.
// - A node is a JSON object of slots for a plain object, and otherwise an array that begins with the type's name.
import { Blob, File, contentOf } from "../../blob.js";
import { asBytes, isStream, takeContent } from "../../body.js";
import { RpcTarget } from "../../cloudflare/workers.js";
import { withSourcePositions } from "../../errors.js";
import { Headers, headersFrom, listsOf } from "../../headers.js";
import { Request } from "../../request.js";
import { Response } from "../../response.js";

/** @type {(...classes: any[]) => Map<string, any>} */
const byName = (...classes) => new Map(classes.map((type) => [type.name, type]));
const ERRORS = byName(EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError, AggregateError);
const VIEW = /^(DataView|(Big)?(Int|Uint|Float)\d+(Clamped)?Array)$/;
const WRAPPERS = [Boolean, Number, String, BigInt];
/** The language's own classes whose state cannot be copied. */
const OPAQUE =
  /^(Promise|Symbol|Weak(Map|Set|Ref)|FinalizationRegistry|SharedArrayBuffer|(Async)?Generator|\w+ Iterator)$/;

const cloneError = (/** @type {string} */ message) => new DOMException(message, "DataCloneError");
const unsupported = (/** @type {string} */ subject) =>
  cloneError(`${subject} as RPC values are not supported on Orama: pass data, or use the stub's fetch() for a stream`);

/** @type {(object: object, key: string, value: unknown, enumerable: boolean) => void} */
const define = (object, key, value, enumerable) =>
  void Object.defineProperty(object, key, { value, enumerable, writable: true, configurable: true });

export class GraphWriter {
  /** @type {Uint8Array[]} */
  binary = [];
  binaryLength = 0;
  /** @type {Map<object, number>} */
  #indexes = new Map();
  #isRpc;

  /** @param {boolean} isRpc */
  constructor(isRpc) {
    this.#isRpc = isRpc;
  }

  /** @param {unknown} value */
  write(value) {
    const graph = [this.#slot(value)];
    // The iterator also visits the objects that are added meanwhile.
    for (const object of this.#indexes.keys()) graph.push(this.#node(object));
    return graph;
  }

  /** @returns {unknown} */
  #slot(value) {
    switch (typeof value) {
      case "undefined":
        return ["undefined"];
      case "number":
        if (Object.is(value, -0)) return ["number", "-0"];
        return Number.isFinite(value) ? value : ["number", `${value}`];
      case "bigint":
        return ["bigint", `${value}`];
      case "symbol":
        throw cloneError(`${String(value)} could not be cloned.`);
      case "function":
        if (this.#isRpc) throw unsupported("Functions");
        throw cloneError(`${Function.prototype.toString.call(value)} could not be cloned.`);
      case "object":
        if (value === null) return null;
        if (!this.#indexes.has(value)) this.#indexes.set(value, this.#indexes.size + 1);
        return [this.#indexes.get(value)];
      default:
        return value;
    }
  }

  #fields(object, names = Object.keys(object)) {
    // Without a prototype, `__proto__` is an ordinary key.
    const fields = Object.create(null);
    for (let at = 0; at < names.length; at++) fields[names[at]] = this.#slot(object[names[at]]);
    return fields;
  }

  /** Returns the offset and length of the bytes in the binary data. @param {Uint8Array} bytes */
  #range(bytes) {
    this.binary.push(bytes);
    this.binaryLength += bytes.length;
    return [this.binaryLength - bytes.length, bytes.length];
  }

  #node(value) {
    if (Array.isArray(value)) return this.#array(value);
    const prototype = Object.getPrototypeOf(value);
    if (prototype === Object.prototype || prototype === null) return this.#fields(value);
    if (value instanceof Date) return ["Date", this.#slot(value.getTime())];
    if (ArrayBuffer.isView(value)) {
      const { buffer, byteOffset, byteLength, length = byteLength } = /** @type {Uint8Array} */ (value);
      return ["View", value[Symbol.toStringTag], this.#slot(buffer), byteOffset, length];
    }
    if (value instanceof ArrayBuffer) {
      if (value.detached) throw cloneError("An ArrayBuffer is detached and could not be cloned.");
      return ["ArrayBuffer", this.#range(new Uint8Array(value)), value.resizable ? value.maxByteLength : null];
    }
    if (value instanceof Map) return ["Map", Array.from(value, ([key, item]) => [this.#slot(key), this.#slot(item)])];
    if (value instanceof Set) return ["Set", Array.from(value, (item) => this.#slot(item))];
    if (value instanceof RegExp) return ["RegExp", value.source, value.flags];
    if (value instanceof Error) return this.#error(value);
    if (WRAPPERS.some((type) => value instanceof type)) return ["Boxed", this.#slot(value.valueOf())];
    if (value instanceof File)
      return ["File", this.#range(contentOf(value)), value.type, value.name, value.lastModified];
    if (value instanceof Blob) return ["Blob", this.#range(contentOf(value)), value.type];
    if (value instanceof Headers) return ["Headers", listsOf(value)];
    if (this.#isRpc && value instanceof Request)
      return ["Request", value.url, value.method, value.redirect, listsOf(value.headers), this.#body(value)];
    if (this.#isRpc && value instanceof Response)
      return ["Response", value.status, value.statusText, listsOf(value.headers), this.#body(value)];
    this.#checkInstance(value);
    return this.#fields(value);
  }

  /** @param {unknown[]} array */
  #array(array) {
    let count = 0;
    let last = "-1";
    for (last in array) count++;
    // Indexes come before other keys.
    if (count !== array.length || last !== `${count - 1}`) return ["SparseArray", array.length, this.#fields(array)];
    const slots = [];
    for (let at = 0; at < count; at++) slots.push(this.#slot(array[at]));
    return ["Array", slots];
  }

  /** @param {Error} error */
  #error(error) {
    const hidden = ["cause", "errors"].filter(
      (name) => Object.getOwnPropertyDescriptor(error, name)?.enumerable === false,
    );
    // The reader may have another source map.
    const stack = typeof error.stack === "string" ? withSourcePositions(error.stack) : null;
    const type = error instanceof DOMException ? "DOMException" : "Error";
    return [type, `${error.name}`, `${error.message}`, stack, this.#fields(error), this.#fields(error, hidden)];
  }

  /** @param {Request | Response} message */
  #body(message) {
    const content = takeContent(message);
    if (isStream(content)) throw unsupported("Requests and responses with a streamed body");
    return content === null ? null : this.#range(asBytes(content));
  }

  /** Throws unless the instance of a class may be copied as a plain object. */
  #checkInstance(value) {
    const tag = value[Symbol.toStringTag];
    const name = typeof tag === "string" ? tag : "";
    if (this.#isRpc) {
      if (name === "DurableObject") throw unsupported("Stubs");
      if (name === "ReadableStream" || name === "WritableStream") throw unsupported("Streams");
      if (value instanceof RpcTarget) throw unsupported("Instances of RpcTarget");
    }
    if (OPAQUE.test(name)) throw cloneError(`#<${name}> could not be cloned.`);
    const isWebApi = globalThis[name]?.prototype && value instanceof globalThis[name];
    if (this.#isRpc || isWebApi || name.startsWith("DurableObject") || value instanceof RpcTarget) {
      const type = value.constructor?.name || name || "Object";
      throw cloneError(`Could not serialize object of type "${type}". This type does not support serialization.`);
    }
  }
}

export class GraphReader {
  #graph;
  #binary;
  /** @type {any[]} The object of each node. */
  #objects;

  /** @param {any[]} graph @param {Uint8Array} binary */
  constructor(graph, binary) {
    this.#graph = graph;
    this.#binary = binary;
    this.#objects = graph.map(() => undefined);
  }

  read() {
    for (let index = 1; index < this.#graph.length; index++) this.#fill(this.#object(index), this.#graph[index]);
    return this.#value(this.#graph[0]);
  }

  /** @param {number} index */
  #object(index) {
    return (this.#objects[index] ??= this.#create(this.#graph[index]));
  }

  #value(slot) {
    if (typeof slot !== "object" || slot === null) return slot;
    if (typeof slot[0] === "number") return this.#object(slot[0]);
    if (slot[0] === "number") return Number(slot[1]);
    return slot[0] === "bigint" ? BigInt(slot[1]) : undefined;
  }

  /** @param {[number, number] | null} range */
  #bytes(range) {
    return range && this.#binary.subarray(range[0], range[0] + range[1]);
  }

  /** Creates an object without the values that it contains, which may refer back to it. */
  #create(node) {
    if (!Array.isArray(node)) return node;
    switch (node[0]) {
      case "Array":
        return node[1];
      case "SparseArray":
        return new Array(node[1]);
      case "Map":
        return new Map();
      case "Set":
        return new Set();
      case "Date":
        return new Date(this.#value(node[1]));
      case "RegExp":
        return new RegExp(node[1], node[2]);
      case "Boxed":
        return Object(this.#value(node[1]));
      case "ArrayBuffer": {
        const buffer = new ArrayBuffer(node[1][1], node[2] === null ? undefined : { maxByteLength: node[2] });
        new Uint8Array(buffer).set(/** @type {Uint8Array} */ (this.#bytes(node[1])));
        return buffer;
      }
      case "View":
        if (!VIEW.test(node[1])) break;
        return new globalThis[node[1]](this.#value(node[2]), node[3], node[4]);
      case "DOMException":
        return new DOMException(node[2], node[1]);
      case "Error":
        return namedError(node[1], node[2]);
      case "Blob":
        return new Blob([this.#bytes(node[1])], { type: node[2] });
      case "File":
        return new File([this.#bytes(node[1])], node[3], { type: node[2], lastModified: node[4] });
      case "Headers":
        return headersFrom(node[1]);
      case "Request": {
        const [, url, method, redirect, headers, body] = node;
        return new Request(url, { method, redirect, headers: headersFrom(headers), body: this.#bytes(body) });
      }
      case "Response": {
        const [, status, statusText, headers, body] = node;
        if (status === 0) return Response.error();
        return new Response(this.#bytes(body), { status, statusText, headers: headersFrom(headers) });
      }
    }
    throw new Error("the value was written by a newer version of Orama: deploy again");
  }

  #fill(object, node) {
    if (object === node) {
      for (const name of Object.keys(node)) node[name] = this.#value(node[name]);
      return;
    }
    switch (node[0]) {
      case "Array":
        for (let at = 0; at < object.length; at++) object[at] = this.#value(object[at]);
        break;
      case "SparseArray":
        this.#define(object, node[2], true);
        break;
      case "Map":
        for (const [key, item] of node[1]) object.set(this.#value(key), this.#value(item));
        break;
      case "Set":
        for (const item of node[1]) object.add(this.#value(item));
        break;
      case "DOMException":
      case "Error":
        define(object, "stack", node[3] ?? undefined, false);
        this.#define(object, node[4], true);
        this.#define(object, node[5], false);
    }
  }

  #define(object, fields, enumerable) {
    for (const name of Object.keys(fields)) define(object, name, this.#value(fields[name]), enumerable);
  }
}

/** @param {string} name @param {string} message */
export function namedError(name, message) {
  const type = ERRORS.get(name) ?? Error;
  const error = type === AggregateError ? new AggregateError([], message) : new type(message);
  if (error.name !== name) define(error, "name", name, false);
  return error;
}
