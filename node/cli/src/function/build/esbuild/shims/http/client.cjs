// The client of `node:http` and `node:https`, over `fetch`. It sends a request when that has ended.
const { coded } = require("errors:");
const { IncomingMessage, OutgoingMessage, pairsOf, readFrom } = require("http:messages");
const EventEmitter = require("node:events");

/** Ignoring one of these would change where a request goes, or whom it trusts. */
const UNSUPPORTED = ["ca", "cert", "checkServerIdentity", "createConnection", "lookup", "pfx", "socketPath"];
/** `fetch` sets them. */
const CONNECTION_HEADERS = ["connection", "content-length", "expect", "host", "keep-alive", "transfer-encoding"];

/** @param {string | URL} url */
function optionsOf(url) {
  const { protocol, hostname, port, pathname, search, username, password } = new URL(url);
  const auth = (username || password) && decodeURIComponent(`${username}:${password}`);
  return { protocol, hostname, port, path: pathname + search, auth };
}

/** Libraries wait for a connection before they write, and tune it. @param {ClientRequest} request */
function socketOf(request) {
  const socket = Object.assign(new EventEmitter(), {
    connecting: false,
    destroy: request.destroy.bind(request),
    setTimeout: request.setTimeout.bind(request),
  });
  for (const name of ["ref", "unref", "setKeepAlive", "setNoDelay"]) socket[name] = () => socket;
  return socket;
}

class ClientRequest extends OutgoingMessage {
  /** @type {Uint8Array[]} */
  #chunks = [];
  #controller = new AbortController();
  #url;
  #timeout = 0;
  /** @type {any} */
  #timer;
  /** @type {any} */
  res = null;

  /** @param {Record<string, any>} options */
  constructor(options) {
    super({ autoDestroy: false });
    const unsupported = UNSUPPORTED.find((name) => options[name] || options.agent?.options?.[name]);
    if (unsupported) throw coded(Error, "ERR_OPTION_NOT_IMPLEMENTED", `the option ${unsupported} is not available`);
    this.method = (options.method || "GET").toUpperCase();
    this.protocol = options.protocol || "http:";
    this.host = options.hostname || options.host || "localhost";
    this.path = options.path || "/";
    const port = options.port || "";
    // No part may pass for another one in the URL.
    if (/[/\\?#@]/.test(`${this.host}${port}`) || !this.path.startsWith("/"))
      throw coded(TypeError, "ERR_INVALID_URL", "the host, port or path of the request is invalid");
    const host = /^[^[]*:.*:/.test(this.host) ? `[${this.host}]` : this.host;
    this.#url = `${this.protocol}//${host}${port && `:${port}`}${this.path}`;
    if (options.auth) this.setHeader("Authorization", `Basic ${Buffer.from(options.auth).toString("base64")}`);
    if (Array.isArray(options.headers)) this.setHeaders(pairsOf(options.headers));
    else for (const [name, value] of pairsOf(options.headers)) this.setHeader(name, value);
    this.socket = this.connection = socketOf(this);
    this.setTimeout(options.timeout);
    if (options.signal) this.#follow(options.signal);
    queueMicrotask(() => this.destroyed || this.emit("socket", this.socket));
  }

  /** A stream's own option `signal` would end with the request's body. @param {AbortSignal} signal */
  #follow(signal) {
    const error = () => coded(Error, "ABORT_ERR", "The operation was aborted");
    const abort = () => this.destroy(Object.assign(error(), { name: "AbortError", cause: signal.reason }));
    if (signal.aborted) queueMicrotask(abort);
    signal.addEventListener("abort", abort);
    this.once("close", () => signal.removeEventListener("abort", abort));
  }

  /** As in Node.js, a timeout only emits an event. @param {() => void} [listener] */
  setTimeout(millis = 0, listener = undefined) {
    if (listener) this.once("timeout", listener);
    this.#timeout = millis;
    clearTimeout(this.#timer);
    const expire = () => {
      for (const target of [this.socket, this, this.res]) target?.emit("timeout");
    };
    if (millis > 0 && !this.destroyed) this.#timer = setTimeout(expire, millis);
    return this;
  }

  abort() {
    this.aborted = true;
    this.destroy();
    this.emit("abort");
  }

  flushHeaders() {}
  setNoDelay() {}
  setSocketKeepAlive() {}

  /** @param {Uint8Array} chunk @param {unknown} _ @param {() => void} done */
  _write(chunk, _, done) {
    if (chunk.length > 0) this.#chunks.push(new Uint8Array(chunk));
    done();
  }

  /** @param {() => void} done */
  _final(done) {
    this._header = `${this.method} ${this.path} HTTP/1.1\r\n\r\n`;
    const headers = Object.entries(this.getHeaders())
      .filter(([name]) => !CONNECTION_HEADERS.includes(name))
      .map(([name, values]) => [name, [values].flat().join(name === "cookie" ? "; " : ", ")]);
    const body = this.#chunks.length > 0 ? Buffer.concat(this.#chunks.splice(0)) : null;
    const { signal } = this.#controller;
    fetch(this.#url, {
      method: this.method,
      headers: Object.fromEntries(headers),
      body,
      signal,
      redirect: "manual",
    }).then(
      (response) => this.destroyed || this.#receive(response),
      (error) => this.destroy(error),
    );
    done();
  }

  /** @param {Response} response */
  #receive({ status, statusText, headers, body }) {
    const message = new IncomingMessage(this.socket);
    this.res = Object.assign(message, { req: this, statusCode: status, statusMessage: statusText });
    Object.assign(message, { headers: Object.fromEntries(headers), rawHeaders: [...headers].flat() });
    if (headers.has("set-cookie")) message.headers["set-cookie"] = headers.getSetCookie();
    readFrom(message, body);
    const read = message._read;
    message._read = () => {
      this.setTimeout(this.#timeout);
      read();
    };
    // node-fetch learns of a broken body only from the request.
    message.once("close", () => this.destroy(this.listenerCount("error") > 0 ? message.errored : null));
    if (!this.emit("response", message)) message.resume();
  }

  /** @param {Error | null} error @param {(error: Error | null) => void} done */
  _destroy(error, done) {
    clearTimeout(this.#timer);
    const reason = error ?? coded(Error, "ECONNRESET", "socket hang up");
    if (!this.res?.complete) {
      this.res?.destroy(reason);
      this.#controller.abort(reason);
    }
    done(this.res ? error : reason);
  }
}

/** The client's exports of one of the two modules. @param {string} protocol */
module.exports = (protocol) => {
  /** @param {any[]} args */
  function request(...args) {
    const listener = typeof args.at(-1) === "function" && args.pop();
    const parts = args.map((part) => (typeof part === "string" || part instanceof URL ? optionsOf(part) : part));
    const options = Object.assign({}, ...parts);
    options.protocol ||= protocol;
    if (options.protocol !== protocol)
      throw coded(
        TypeError,
        "ERR_INVALID_PROTOCOL",
        `Protocol "${options.protocol}" not supported. Expected "${protocol}"`,
      );
    const outgoing = new ClientRequest(options);
    return listener ? outgoing.once("response", listener) : outgoing;
  }
  return { ClientRequest, request, get: (/** @type {any[]} */ ...args) => request(...args).end() };
};
