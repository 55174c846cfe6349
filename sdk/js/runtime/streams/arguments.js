// Checks and conversions of the arguments that streams take.

export const isObject = (value) => (typeof value === "object" && value !== null) || typeof value === "function";
export const invalidState = (message) => new TypeError(`Invalid state: ${message}`);

const EMPTY = Object.freeze({ __proto__: null });

/** An optional object of options. */
export function dictionary(value, name) {
  if (value === undefined || value === null) return EMPTY;
  if (!isObject(value)) throw new TypeError(`${name} must be an object`);
  return value;
}

/** An optional method of a source, sink or transformer, bound to it. */
export function methodOf(object, name) {
  const method = object[name];
  if (method === undefined) return;
  if (typeof method !== "function") throw new TypeError(`${name} must be a function`);
  return Function.prototype.bind.call(method, object);
}

export function byteCount(value, name) {
  const count = Math.trunc(+value);
  if (!(count >= 0 && count <= Number.MAX_SAFE_INTEGER)) throw new TypeError(`${name} must be a non-negative integer`);
  return count;
}

/** Reads a queuing strategy. */
export function strategyOf(value) {
  const strategy = dictionary(value, "the strategy");
  const { highWaterMark, size } = strategy;
  if (size !== undefined && typeof size !== "function") throw new TypeError("size must be a function");
  return { highWaterMark: highWaterMark === undefined ? undefined : +highWaterMark, size };
}

export function highWaterMarkOf({ highWaterMark }, fallback) {
  if (highWaterMark === undefined) return fallback;
  if (!(highWaterMark >= 0)) throw new RangeError("highWaterMark must be a non-negative number");
  return highWaterMark;
}

/** Only a stream can construct its controller, because scripts cannot get at its state. */
export function internal(state, State) {
  if (!(state instanceof State)) throw new TypeError("Illegal constructor");
  return state;
}
