// Replaces the functions of a module that cannot work here. Many packages import such a module without calling it.

/** Exports that need neither files nor sockets. */
const HARMLESS = /^(existsSync|Agent|WebSocket|CloseEvent|MessageEvent)$/;

/** Copies `original`, with functions that fail and name `owner`, the importer. */
module.exports = function unavailable(original, name, owner) {
  const replaced = ([key, value]) => {
    if (key === "promises") return [key, unavailable(value, `${name}/promises`, owner)];
    if (typeof value !== "function" || HARMLESS.test(key)) return [key, value];
    // Not an arrow function, so that a class can extend it.
    function fail(...args) {
      const reason =
        "functions have no file system or child processes; for the network, use fetch or cloudflare:sockets";
      const error = new Error(`${owner} called ${key} of ${name}, which is not available: ${reason}`);
      // Packages go on without an optional file if they see this code.
      const isFile = name.startsWith("node:fs");
      if (isFile) Object.assign(error, { code: "ENOENT" });
      if (name.endsWith("/promises")) return Promise.reject(error);
      if ((isFile || name === "node:dns") && typeof args.at(-1) === "function")
        return queueMicrotask(() => args.at(-1)(error));
      throw error;
    }
    if (key !== "Socket") return [key, fail];
    // The output of Wrangler 3 constructs sockets for `process.stdin` and `stdout`, and never connects them.
    class Socket extends value {}
    Socket.prototype.connect = fail;
    return [key, Socket];
  };
  return Object.fromEntries(Object.entries(original).map(replaced));
};
