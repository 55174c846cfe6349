// A stub: `fetch`, and every other name as an RPC method or property of the object or service.
import { writeMessage } from "./messages.js";
import { fetchThrough } from "./stub-fetch.js";
import { deserialize, pack, packJson } from "./values.js";

/** @typedef {import("./connection.js").Connection} Connection */

/** The second is what esbuild's `using` falls back to. */
const DISPOSE = Symbol.dispose ?? Symbol.for("Symbol.dispose");
/** Results and stubs hold nothing in the object, but scripts declare them with `using`. */
const DISPOSER = { value() {}, writable: true, configurable: true };

/** Whether reading this key gives a remote member. `JSON.stringify` must not make a call. @param {PropertyKey} key */
const isRemote = (key) => typeof key === "string" && key !== "toJSON" && !(key in Object.prototype);

/**
 * Calls a method, or without `args` reads a property.
 * @param {Connection} connection
 * @param {string[]} path
 * @param {unknown[]} [args]
 */
async function call(connection, path, args) {
  const head = `{"type":"${args ? "call" : "get"}","path":${JSON.stringify(path)}}`;
  const payload = args && (connection.takesJson ? packJson(args) : pack(args, true));
  const operation = connection.start(path.join("."), writeMessage(head, payload ?? ""), false);
  const frame = await operation.next();
  operation.cancel();
  const result = deserialize(connection.replyOf(frame).payload);
  return typeof result === "object" && result !== null ? Object.defineProperty(result, DISPOSE, DISPOSER) : result;
}

/**
 * A member of the object, which can be called, awaited, or asked for its own members.
 * @param {Connection} connection
 * @param {string[]} path
 * @returns {unknown}
 */
function remoteMember(connection, path) {
  return new Proxy((...args) => call(connection, path, args), {
    get(target, key) {
      if (key === "then" || key === "catch" || key === "finally")
        return (...callbacks) => Reflect.apply(Promise.prototype[key], call(connection, path), callbacks);
      if (isRemote(key)) return remoteMember(connection, [...path, /** @type {string} */ (key)]);
      return key === "toString" ? Object.prototype.toString : target[key];
    },
  });
}

/** What the stubs of objects and of services share. */
export class RemoteStub {
  #connection;

  static {
    // Only the names that a stub lacks reach the end of its prototype chain.
    const members = new Proxy(
      {},
      {
        get: (target, key, stub) =>
          key !== "then" && isRemote(key) && #connection in stub
            ? remoteMember(stub.#connection, [/** @type {string} */ (key)])
            : Reflect.get(target, key, stub),
      },
    );
    Object.setPrototypeOf(RemoteStub.prototype, members);
    Object.defineProperty(RemoteStub.prototype, DISPOSE, DISPOSER);
  }

  /** @param {Connection} connection */
  constructor(connection) {
    this.#connection = connection;
  }

  /** @param {unknown} input @param {unknown} [init] */
  fetch(input, init) {
    return fetchThrough(this.#connection, input, init);
  }
}

export class Stub extends RemoteStub {
  static {
    Object.defineProperty(Stub, "name", { value: "DurableObject" });
  }

  name;
  id;

  /** @param {import("./id.js").DurableObjectId} id @param {Connection} connection */
  constructor(id, connection) {
    super(connection);
    this.name = id.name;
    this.id = id;
  }

  connect() {
    throw new Error("connect() to a Durable Object is not supported on Orama: use fetch()");
  }

  get [Symbol.toStringTag]() {
    return "DurableObject";
  }
}
