// The server of `node:http`. It opens no socket: a port only names it for `cloudflare:node`.
const { env: importedEnv, waitUntil } = require("cloudflare:workers");
const { coded } = require("errors:");
const { RESPOND, pairsOf: _, readFrom, ...messages } = require("http:messages");
const EventEmitter = require("node:events");

/** @type {Map<number, Server>} */
const servers = new Map();
let nextFreePort = 49_152;

class Server extends EventEmitter {
  /** @type {number | undefined} */
  #port;

  /** @param {any} [options] @param {any} [listener] */
  constructor(options, listener) {
    super();
    // Without readable-stream, this fails the deploy with advice.
    new messages.IncomingMessage({}).read(0);
    if (typeof options === "function") listener = options;
    this.messageClasses = { ...messages, ...(typeof options === "object" && options) };
    if (listener) this.on("request", listener);
  }

  get listening() {
    return this.#port !== undefined;
  }

  /** @param {any[]} args */
  listen(...args) {
    if (this.listening) throw coded(Error, "ERR_SERVER_ALREADY_LISTEN", "the server is already listening");
    const port = Number(args[0]?.port ?? args[0]) || nextFreePort++;
    if (servers.has(port)) throw coded(Error, "EADDRINUSE", `another server listens on port ${port}`);
    servers.set(port, this);
    this.#port = port;
    if (typeof args.at(-1) === "function") this.once("listening", args.at(-1));
    queueMicrotask(() => this.emit("listening"));
    return this;
  }

  address() {
    return this.listening ? { address: "127.0.0.1", family: "IPv4", port: this.#port } : null;
  }

  /** @param {() => void} [done] */
  close(done) {
    servers.delete(this.#port);
    this.#port = undefined;
    if (done) this.once("close", done);
    queueMicrotask(() => this.emit("close"));
    return this;
  }
}

/** What frameworks read of a connection. There is one for each request. */
class Socket extends EventEmitter {
  readable = true;
  writable = true;
  destroyed = false;
  localAddress = "127.0.0.1";

  /** @param {any} request @param {number} port */
  constructor(request, port) {
    super();
    this.encrypted = request.url.startsWith("https:");
    // Never a loopback address by default, which applications trust.
    this.remoteAddress = request.client || undefined;
    this.localPort = port;
  }

  address() {
    return { address: this.localAddress, family: "IPv4", port: this.localPort };
  }

  /** @param {Error} [reason] */
  destroy(reason) {
    if (this.destroyed) return this;
    this.destroyed = true;
    this.readable = this.writable = false;
    this.emit("close", reason);
    return this;
  }
}

/** The gateway owns the connections and their timeouts. @this {unknown} */
function unchanged() {
  return this;
}
for (const name of ["ref", "unref", "setTimeout", "closeAllConnections", "closeIdleConnections"])
  Server.prototype[name] = unchanged;
for (const name of ["ref", "unref", "setTimeout", "setKeepAlive", "setNoDelay", "cork", "uncork"])
  Socket.prototype[name] = unchanged;

/** @param {any} message @param {Request} request */
function fill(message, request) {
  const { host, pathname, search } = new URL(request.url);
  const headers = { host, ...Object.fromEntries(request.headers) };
  // Body parsers skip a request that has neither header.
  if (request.body && !headers["content-length"]) headers["transfer-encoding"] = "chunked";
  Object.assign(message, {
    method: request.method,
    url: pathname + search,
    headers,
    rawHeaders: Object.entries(headers).flat(),
  });
  readFrom(message, request.body);
}

/** @type {(port: any, request: Request & { cf?: object }, env?: object, ctx?: object) => Promise<Response>} */
const handleAsNodeRequest = (port, request, env = importedEnv, ctx = undefined) =>
  new Promise((resolve, reject) => {
    const number = Number(port?.port ?? port);
    const server = servers.get(number);
    if (!server) throw new Error(`no server of node:http listens on port ${number}: call its listen() first`);
    const socket = Object.assign(new Socket(request, number), { server, [RESPOND]: resolve });
    const incoming = new server.messageClasses.IncomingMessage(socket);
    fill(incoming, request);
    incoming.cloudflare = { env, ctx, cf: request.cf };
    const response = new server.messageClasses.ServerResponse(incoming);
    socket.once("close", (reason) => {
      const reset = coded(Error, "ECONNRESET", "aborted");
      reject(reason ?? reset);
      incoming.destroy(reset);
      response.destroy(reason);
    });
    response.once("finish", () => incoming.complete && incoming.resume());
    // Express logs an error in a `setImmediate`, which the end of the invocation would drop.
    const afterImmediates = () => new Promise((done) => queueMicrotask(() => setImmediate(done)));
    response.once("prefinish", () => waitUntil(afterImmediates()));
    request.signal.addEventListener("abort", () => socket.destroy(request.signal.reason));
    server.emit("request", incoming, response);
  });

const createServer = (/** @type {unknown} */ options, /** @type {unknown} */ listener) => new Server(options, listener);

module.exports = { handleAsNodeRequest, http: { ...messages, Server, createServer } };
