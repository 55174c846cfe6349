// `cloudflare:node`: passes a Worker's requests to a server of `node:http`.
import { handleAsNodeRequest } from "http:server";
import { setImmediate, setInterval, setTimeout } from "node:timers";

export { handleAsNodeRequest };

// Server frameworks call `unref` and `refresh` of their timers.
Object.assign(globalThis, { setImmediate, setInterval, setTimeout });

/** @param {any} target A server, a port, or `{ port }`. */
export function httpServerHandler(target) {
  const port = typeof target?.listen === "function" ? (target.address?.() ?? target.listen().address()) : target;
  if (!(Number(port?.port ?? port) > 0)) throw new TypeError("httpServerHandler needs a server or its port");
  return {
    /** @param {Request} request @param {object} env @param {object} ctx */
    fetch: (request, env, ctx) => handleAsNodeRequest(port, request, env, ctx),
  };
}
