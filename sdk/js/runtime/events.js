// Events, `EventTarget` (which has no parent to bubble to), `AbortController` and `AbortSignal`.
import { system } from "orama:native";
import { tag } from "./bytes.js";
import { setPassive, setQuietTimeout } from "./loop.js";

const PHASES = { NONE: 0, CAPTURING_PHASE: 1, AT_TARGET: 2, BUBBLING_PHASE: 3 };
/** The initial value of an instance's monotonic clock, in milliseconds. */
const CLOCK_START = 1000;

export const sinceStart = () => Math.max(system.now() - CLOCK_START, 0);

let stateOf;

export class Event {
  #state;

  static {
    stateOf = (event) => event.#state;
  }

  constructor(...args) {
    if (args.length === 0) throw new TypeError("an event needs a type");
    const type = `${args[0]}`;
    const { bubbles, cancelable, composed } = args[1] ?? {};
    this.#state = /** @type {any} */ ({ type, bubbles, cancelable, composed, time: sinceStart() });
  }

  get type() {
    return this.#state.type;
  }

  get bubbles() {
    return !!this.#state.bubbles;
  }

  get cancelable() {
    return !!this.#state.cancelable;
  }

  get composed() {
    return !!this.#state.composed;
  }

  get timeStamp() {
    return this.#state.time;
  }

  get isTrusted() {
    return !!this.#state.isTrusted;
  }

  get target() {
    return this.#state.target ?? null;
  }

  get srcElement() {
    return this.target;
  }

  get currentTarget() {
    return this.#state.isDispatching ? this.#state.target : null;
  }

  get eventPhase() {
    return this.#state.isDispatching ? PHASES.AT_TARGET : PHASES.NONE;
  }

  get defaultPrevented() {
    return !!this.#state.isCanceled;
  }

  get returnValue() {
    return !this.#state.isCanceled;
  }

  set returnValue(value) {
    if (!value) this.preventDefault();
  }

  get cancelBubble() {
    return !!this.#state.isStopped;
  }

  set cancelBubble(value) {
    if (value) this.stopPropagation();
  }

  composedPath() {
    return this.#state.isDispatching ? [this.#state.target] : [];
  }

  initEvent(type, bubbles, cancelable) {
    if (!this.#state.isDispatching) this.#state = { type: `${type}`, bubbles, cancelable, time: this.timeStamp };
  }

  preventDefault() {
    if (this.#state.cancelable && !this.#state.isPassive) this.#state.isCanceled = true;
  }

  stopPropagation() {
    this.#state.isStopped = true;
  }

  stopImmediatePropagation() {
    this.#state.isStopped = this.#state.isStoppedAtOnce = true;
  }
}

Object.assign(Event, PHASES);
Object.assign(Event.prototype, PHASES);

/** Returns a subclass of `Event` with read-only attributes, which `read` takes from the constructor's options. */
function eventClass(name, read) {
  return class Subclass extends Event {
    #attributes;

    static {
      Object.defineProperty(Subclass, "name", { value: name });
      for (const key of Object.keys(read({}))) {
        Object.defineProperty(Subclass.prototype, key, {
          get() {
            return this.#attributes[key];
          },
          enumerable: true,
          configurable: true,
        });
      }
    }

    constructor(...args) {
      super(...args);
      this.#attributes = read(args[1] ?? {});
    }
  };
}

export const CustomEvent = eventClass("CustomEvent", ({ detail = null }) => ({ detail }));

export const MessageEvent = eventClass(
  "MessageEvent",
  ({ data = null, lastEventId = "", origin = "", ports = [], source = null }) => ({
    data,
    lastEventId: `${lastEventId}`,
    origin: `${origin}`,
    ports: Object.freeze([...ports]),
    source,
  }),
);

export const ErrorEvent = eventClass("ErrorEvent", ({ colno, error, filename = "", lineno, message = "" }) => ({
  message: `${message}`,
  filename: `${filename}`,
  lineno: lineno >>> 0,
  colno: colno >>> 0,
  error,
}));

export const CloseEvent = eventClass("CloseEvent", ({ code, reason = "", wasClean }) => ({
  code: code & 0xffff,
  reason: `${reason}`,
  wasClean: !!wasClean,
}));

const capture = (options) => !!(Object(options) === options ? options.capture : options);
/** Runs the listeners of `target`. The event is trusted if the runtime fires it. */
let dispatch;
/** @type {(target: EventTarget) => boolean} */
let hasListeners;
/** @type {(target: EventTarget) => void} Makes the timers behind a signal passive while nothing listens to them. */
let updateTimeouts;

export class EventTarget {
  /** Replaced on each change, so that a dispatch can iterate over it. */
  #listeners = [];

  static {
    hasListeners = (target) => target.#listeners.length > 0;
    dispatch = (target, event, isTrusted) => {
      const listeners = target.#listeners;
      const state = stateOf(event);
      if (state.isDispatching) throw new DOMException("The event is already being dispatched", "InvalidStateError");
      Object.assign(state, { target: target === globalEvents ? globalThis : target, isTrusted, isDispatching: true });
      for (const captures of [true, false]) {
        if (state.isStopped) break;
        for (const listener of listeners) {
          if (listener.type !== state.type || listener.captures !== captures) continue;
          if (!listener.isRemoved && !state.isStoppedAtOnce) target.#call(listener, event, state);
        }
      }
      state.isDispatching = state.isStopped = state.isStoppedAtOnce = state.isPassive = false;
      return !state.isCanceled;
    };
  }

  #call(listener, event, state) {
    const { callback } = listener;
    if (listener.once) this.#remove(listener);
    state.isPassive = listener.passive;
    try {
      if (typeof callback === "function") callback.call(state.target, event);
      else callback.handleEvent(event);
    } catch (error) {
      // Becomes an unhandled rejection, because `dispatchEvent` must not throw it.
      if (isUnhandled(error)) Promise.reject(error);
    }
  }

  #find(type, callback, captures) {
    return this.#listeners.find(
      (item) => item.type === type && item.callback === callback && item.captures === captures,
    );
  }

  #remove(listener) {
    listener.isRemoved = true;
    this.#listeners = this.#listeners.filter((other) => other !== listener);
    updateTimeouts(this);
  }

  addEventListener(type, callback, options) {
    const captures = capture(options);
    const { once, passive, signal } = options ?? {};
    if (signal !== undefined && typeof signal?.aborted !== "boolean")
      throw new TypeError("the option `signal` must be an AbortSignal");
    if (!callback || signal?.aborted || this.#find(`${type}`, callback, captures)) return;
    const listener = { type: `${type}`, callback, captures, once, passive };
    this.#listeners = [...this.#listeners, listener];
    updateTimeouts(this);
    signal?.addEventListener("abort", () => this.#remove(listener), true);
  }

  removeEventListener(type, callback, options) {
    const listener = this.#find(`${type}`, callback, capture(options));
    if (listener) this.#remove(listener);
  }

  dispatchEvent(event) {
    if (!(event instanceof Event)) throw new TypeError("dispatchEvent needs an Event");
    return dispatch(this, event, false);
  }
}

/** Dispatches an event of the runtime, for which `isTrusted` is true. */
export const fire = (target, event) => dispatch(target, event, true);

/** Holds the listeners of the global object. */
export const globalEvents = new EventTarget();
let isReporting = false;

/** Fires `error` on the global object, and returns false if a listener called `preventDefault`. */
export function isUnhandled(error) {
  if (isReporting) return true;
  isReporting = true;
  try {
    const message = typeof error === "string" ? error : error instanceof Error ? error.message : "";
    return fire(globalEvents, new ErrorEvent("error", { error, message, cancelable: true }));
  } finally {
    isReporting = false;
  }
}

/** Defines the attribute `onTYPE` on a subclass of `EventTarget`, for each type. `onAssign` runs when one is set. */
export function defineHandlers({ prototype }, types, onAssign) {
  const { addEventListener, removeEventListener } = EventTarget.prototype;
  for (const type of types) {
    const handlers = new WeakMap();
    // A handler that replaces another keeps its position among the listeners.
    const listener = (event) => handlers.get(event.currentTarget).call(event.currentTarget, event);
    Object.defineProperty(prototype, `on${type}`, {
      get() {
        return handlers.get(this) ?? null;
      },
      set(handler) {
        const isSet = typeof handler === "function";
        handlers.set(this, isSet ? handler : null);
        (isSet ? addEventListener : removeEventListener).call(this, type, listener);
        onAssign?.(this);
      },
      enumerable: true,
      configurable: true,
    });
  }
}

/** Aborts a signal that has no controller. */
export let abort;

export class AbortSignal extends EventTarget {
  /** Undefined until the signal is aborted. */
  #reason;
  /** For a signal from `AbortSignal.any`: its source signals, with nested `any` signals flattened. */
  #sources;
  #followers;
  /** @type {number | undefined} The timer of `AbortSignal.timeout`. */
  #timer;

  static {
    updateTimeouts = (target) => {
      if (!(#timer in target)) return;
      for (const source of target.#sources ?? [target]) {
        if (!source.#timer) continue;
        const isWatched = hasListeners(source) || source.#followers?.values().some(hasListeners);
        setPassive(source.#timer, !isWatched);
      }
    };
    abort = (signal, reason = new DOMException("This operation was aborted", "AbortError")) => {
      const aborted = [signal, ...(signal.#followers ?? [])].filter((member) => member.#reason === undefined);
      for (const member of aborted) {
        member.#reason = reason;
        for (const source of member.#sources ?? []) source.#followers.delete(member);
        updateTimeouts(member);
      }
      for (const member of aborted) fire(member, new Event("abort"));
      return signal;
    };
  }

  static abort(reason) {
    return abort(new AbortSignal(), reason);
  }

  static timeout(milliseconds) {
    if (!(milliseconds >= 0 && milliseconds <= Number.MAX_SAFE_INTEGER))
      throw new TypeError("the timeout must be a number of milliseconds that is not negative");
    const signal = new AbortSignal();
    const timeoutError = () => new DOMException("The operation was aborted due to timeout", "TimeoutError");
    // Clamp the delay, because a timer beyond 2^31 - 1 ms would fire at once.
    signal.#timer = setQuietTimeout(() => abort(signal, timeoutError()), Math.min(milliseconds, 2 ** 31 - 1));
    updateTimeouts(signal);
    return signal;
  }

  static any(signals) {
    const inputs = [...signals];
    const signal = new AbortSignal();
    const aborted = inputs.find((member) => member.#reason !== undefined);
    if (aborted) return abort(signal, aborted.#reason);
    signal.#sources = inputs.flatMap((member) => member.#sources ?? member);
    for (const source of signal.#sources) (source.#followers ??= new Set()).add(signal);
    return signal;
  }

  get aborted() {
    return this.#reason !== undefined;
  }

  get reason() {
    return this.#reason;
  }

  throwIfAborted() {
    if (this.#reason !== undefined) throw this.#reason;
  }
}

export class AbortController {
  #signal = new AbortSignal();

  get signal() {
    return this.#signal;
  }

  abort(reason) {
    abort(this.#signal, reason);
  }
}

defineHandlers(AbortSignal, ["abort"]);
tag(Event, CustomEvent, MessageEvent, ErrorEvent, CloseEvent, EventTarget, AbortSignal, AbortController);
