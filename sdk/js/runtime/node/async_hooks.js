// `node:async_hooks`: `AsyncLocalStorage` and `AsyncResource`. A context is an immutable Map from storages to stores.
import { system } from "orama:native";
import { callIn } from "../async-context.js";

const withStore = (key, store) => new Map(system.context()).set(key, store);

export class AsyncResource {
  #context = system.context();

  /** @type {(callback: Function, type?: string, self?: unknown) => Function} */
  static bind = (callback, _type, self) => new AsyncResource().bind(callback, self);

  runInAsyncScope(callback, self, ...args) {
    return callIn(this.#context, callback, self, args);
  }

  bind(callback, self) {
    if (typeof callback !== "function") throw new TypeError("only a function can be bound");
    const context = this.#context;
    /** @this {unknown} */
    function bound(...args) {
      return callIn(context, callback, self === undefined ? this : self, args);
    }
    return Object.defineProperty(bound, "length", { value: callback.length });
  }

  emitDestroy() {
    return this;
  }
}

export class AsyncLocalStorage {
  /** Replaced by `disable`, which hides the stores of all existing contexts. */
  #key = {};
  #defaultValue;

  /** @param {{ name?: string, defaultValue?: unknown }} options */
  constructor({ name = "", defaultValue } = {}) {
    this.name = name;
    this.#defaultValue = defaultValue;
  }

  static bind = (callback) => AsyncResource.bind(callback);
  static snapshot = () => AsyncResource.bind((callback, ...args) => callback(...args));

  getStore() {
    const context = system.context();
    return context?.has(this.#key) ? context.get(this.#key) : this.#defaultValue;
  }

  run(store, callback, ...args) {
    return callIn(withStore(this.#key, store), callback, undefined, args);
  }

  exit(callback, ...args) {
    return this.run(undefined, callback, ...args);
  }

  enterWith(store) {
    system.setContext(withStore(this.#key, store));
  }

  disable() {
    this.#key = {};
  }
}

export default { AsyncLocalStorage, AsyncResource };
