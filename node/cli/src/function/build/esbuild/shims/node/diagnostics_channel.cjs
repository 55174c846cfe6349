// `node:diagnostics_channel`. unenv's has no stores, and its tracing channels throw.
const EVENTS = ["start", "end", "asyncStart", "asyncEnd", "error"];

class Channel {
  /** @type {Function[]} */
  #subscribers = [];
  /** @type {Map<any, Function>} */
  #stores = new Map();

  /** @param {string | symbol} name */
  constructor(name) {
    this.name = name;
  }

  get hasSubscribers() {
    return this.#subscribers.length + this.#stores.size > 0;
  }

  /** @param {Function} subscriber */
  subscribe(subscriber) {
    this.#subscribers = [...this.#subscribers, subscriber];
  }

  /** @param {Function} subscriber */
  unsubscribe(subscriber) {
    const at = this.#subscribers.indexOf(subscriber);
    this.#subscribers = this.#subscribers.filter((_, index) => index !== at);
    return at >= 0;
  }

  /** @param {unknown} message */
  publish(message) {
    for (const subscriber of this.#subscribers) {
      try {
        subscriber(message, this.name);
      } catch (error) {
        reportError(error);
      }
    }
  }

  /** @param {object} store */
  bindStore(store, transform = (/** @type {unknown} */ message) => message) {
    this.#stores.set(store, transform);
  }

  /** @param {object} store */
  unbindStore(store) {
    return this.#stores.delete(store);
  }

  /** @param {unknown} message @param {Function} code @param {unknown} [self] @param {unknown[]} args */
  runStores(message, code, self, ...args) {
    const innermost = () => {
      this.publish(message);
      return code.apply(self, args);
    };
    return [...this.#stores].reduce(
      (inner, [store, transform]) =>
        () =>
          store.run(transform(message), inner),
      innermost,
    )();
  }
}

const channels = new Map();
/** @type {(name: string | symbol) => Channel} */
const channel = (name) => channels.get(name) ?? channels.set(name, new Channel(name)).get(name);

/** @param {string | Record<string, Channel>} source */
function tracingChannel(source) {
  const all = Object.fromEntries(
    EVENTS.map((event) => [event, typeof source === "string" ? channel(`tracing:${source}:${event}`) : source[event]]),
  );
  const failed = (context, error) => all.error.publish(Object.assign(context, { error }));
  const trace = (context, code) =>
    all.start.runStores(context, () => {
      try {
        return code();
      } catch (error) {
        failed(context, error);
        throw error;
      } finally {
        all.end.publish(context);
      }
    });
  function resume(context, code = () => {}) {
    try {
      return all.asyncStart.runStores(context, code);
    } finally {
      all.asyncEnd.publish(context);
    }
  }
  return {
    ...all,
    get hasSubscribers() {
      return EVENTS.some((event) => all[event].hasSubscribers);
    },
    subscribe(handlers) {
      for (const event of EVENTS) if (handlers[event]) all[event].subscribe(handlers[event]);
    },
    unsubscribe: (handlers) =>
      EVENTS.map((event) => !handlers[event] || all[event].unsubscribe(handlers[event])).every(Boolean),
    traceSync: (code, context = {}, self, ...args) => trace(context, () => (context.result = code.apply(self, args))),
    tracePromise(code, context = {}, self, ...args) {
      const reject = (error) => {
        failed(context, error);
        throw error;
      };
      const run = () => Promise.resolve(code.apply(self, args)).then((result) => (context.result = result), reject);
      return trace(context, () => run().finally(() => resume(context)));
    },
    traceCallback(code, position = -1, context = {}, self, ...args) {
      const callback = args.at(position);
      args.splice(position, 1, (error, ...results) => {
        if (error) failed(context, error);
        else context.result = results[0];
        return resume(context, () => callback(error, ...results));
      });
      return trace(context, () => code.apply(self, args));
    },
  };
}

module.exports = {
  Channel,
  channel,
  hasSubscribers: (name) => channel(name).hasSubscribers,
  subscribe: (name, subscriber) => channel(name).subscribe(subscriber),
  tracingChannel,
  unsubscribe: (name, subscriber) => channel(name).unsubscribe(subscriber),
};
