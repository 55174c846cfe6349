// `node:timers/promises`. In unenv, these promises resolve without waiting.

/** @param {number} delay @param {unknown} value @param {{ signal?: AbortSignal }} options */
export function setTimeout(delay, value, { signal } = {}) {
  return new Promise((resolve, reject) => {
    const abort = () => {
      clearTimeout(timer);
      const error = new Error("The operation was aborted", { cause: signal.reason });
      reject(Object.assign(error, { name: "AbortError", code: "ABORT_ERR" }));
    };
    const timer = globalThis.setTimeout(() => {
      signal?.removeEventListener("abort", abort);
      resolve(value);
    }, delay);
    if (signal?.aborted) abort();
    else signal?.addEventListener("abort", abort);
  });
}

export const setImmediate = (value, options) => setTimeout(0, value, options);

export async function* setInterval(delay, value, options) {
  while (true) yield await setTimeout(delay, value, options);
}

export const scheduler = { wait: (delay, options) => setTimeout(delay, undefined, options), yield: setImmediate };

export default { scheduler, setImmediate, setInterval, setTimeout };
