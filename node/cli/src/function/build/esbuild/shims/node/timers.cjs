// `node:timers`, whose timers are objects. A timer never keeps an invocation alive, so `unref` only sets a flag.
const { setTimeout, setInterval, setImmediate, clearTimeout } = globalThis;

class Timeout {
  #start;
  #id;
  #hasRef = true;

  /** @param {() => any} start */
  constructor(start) {
    this.#start = start;
    this.#id = start();
  }

  ref() {
    this.#hasRef = true;
    return this;
  }

  unref() {
    this.#hasRef = false;
    return this;
  }

  hasRef() {
    return this.#hasRef;
  }

  refresh() {
    clearTimeout(this.#id);
    this.#id = this.#start();
    return this;
  }

  close() {
    clearTimeout(this.#id);
    this.#start = () => this.#id;
    return this;
  }

  [Symbol.toPrimitive]() {
    return Number(this.#id);
  }
}

const promises = { ...require("node:timers/promises") };
const clear = (/** @type {any} */ timer) => void (timer instanceof Timeout ? timer.close() : clearTimeout(timer));

/** @param {Function} set @param {Function} [promised] */
const withObjects = (set, promised) =>
  Object.assign((...args) => new Timeout(() => set(...args)), {
    [Symbol.for("nodejs.util.promisify.custom")]: promised,
  });

const clearing = { clearImmediate: clear, clearInterval: clear, clearTimeout: clear };
Object.assign(globalThis, clearing);

module.exports = {
  ...require("unenv/node/timers").default,
  ...clearing,
  promises,
  setImmediate: withObjects(setImmediate, promises.setImmediate),
  setInterval: withObjects(setInterval),
  setTimeout: withObjects(setTimeout, promises.setTimeout),
};
