// The context that `AsyncLocalStorage` carries from a call to its callbacks. The engine does that for promises.
import { system } from "orama:native";

/** Calls `callback` in a context, and then restores the current context. */
export function callIn(context, callback, self, args) {
  const previous = system.context();
  system.setContext(context);
  try {
    return Reflect.apply(callback, self, args);
  } finally {
    system.setContext(previous);
  }
}

/** Returns a function that the event loop can call to run `callback` in the current context. */
export function bind(callback) {
  const context = system.context();
  return context === undefined ? callback : (...args) => callIn(context, callback, undefined, args);
}
