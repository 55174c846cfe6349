// The request and the response of `node:http`'s server.
const { TOKEN, coded } = require("errors:");
const { Readable, Writable } = require("node:stream");
const { STATUS_CODES } = require("unenv/node/http");

/** The method of a socket that takes the `Response`. */
const RESPOND = Symbol("respond");
/** How much of a body may wait for the client. */
const QUEUE = { highWaterMark: 64 * 1024, size: (/** @type {Uint8Array} */ chunk) => chunk.length };

/** @param {unknown} name */
function validateHeaderName(name) {
  if (typeof name !== "string" || !TOKEN.test(name))
    throw coded(TypeError, "ERR_INVALID_HTTP_TOKEN", `Header name must be a valid HTTP token ["${name}"]`);
}

/** @param {string} name @param {unknown} value */
function validateHeaderValue(name, value) {
  if (value === undefined) throw coded(TypeError, "ERR_HTTP_INVALID_HEADER_VALUE", `the header "${name}" is undefined`);
  if (/[^\t -~\x80-\xff]/.test(`${value}`))
    throw coded(TypeError, "ERR_INVALID_CHAR", `the header "${name}" has an invalid character`);
}

class IncomingMessage extends Readable {
  /** @param {any} socket */
  constructor(socket) {
    super();
    this.socket = this.connection = socket;
    this.complete = this.aborted = false;
    /** @type {Record<string, any>} */
    this.headers = {};
    Object.assign(this, { httpVersion: "1.1", httpVersionMajor: 1, httpVersionMinor: 1, method: null, url: "" });
    Object.assign(this, { rawHeaders: [], rawTrailers: [], trailers: {}, upgrade: false });
  }

  get headersDistinct() {
    return Object.fromEntries(Object.entries(this.headers).map(([name, value]) => [name, [value].flat()]));
  }

  setTimeout() {
    return this;
  }

  _read() {}

  /** @param {Error | null} error @param {(error: Error | null) => void} done */
  _destroy(error, done) {
    this.aborted = !this.complete;
    if (this.aborted) this.emit("aborted");
    done(this.listenerCount("error") > 0 ? error : null);
  }
}

/** Gives an `IncomingMessage` its body. @param {any} message @param {ReadableStream | null} body */
function readFrom(message, body) {
  message.complete = !body;
  let reader;
  message._read = () => {
    if (message.complete) return void message.push(null);
    reader ??= body.getReader();
    const push = ({ done, value }) => {
      message.complete = done;
      message.push(done ? null : value);
    };
    reader.read().then(push, (error) => message.destroy(error));
  };
}

class OutgoingMessage extends Writable {
  /** @type {Map<string, [string, any]>} The name as it was given and the value, by the name in lower case. */
  #headers = new Map();
  /** @type {string | null} Middleware tests it in place of `headersSent`. */
  _header = null;

  get headersSent() {
    return this._header !== null;
  }

  _checkUnsent() {
    if (this._header)
      throw coded(Error, "ERR_HTTP_HEADERS_SENT", "Cannot set headers after they are sent to the client");
  }

  /** @param {string} name @param {unknown} value */
  setHeader(name, value) {
    this._checkUnsent();
    validateHeaderName(name);
    validateHeaderValue(name, value);
    this.#headers.set(name.toLowerCase(), [name, value]);
    return this;
  }

  /** @param {string} name @param {unknown} value */
  appendHeader(name, value) {
    return this.setHeader(name, this.hasHeader(name) ? [this.getHeader(name), value].flat() : value);
  }

  /** @param {Iterable<any[]>} headers */
  setHeaders(headers) {
    for (const [name] of headers) this.removeHeader(name);
    for (const [name, value] of headers) this.appendHeader(name, value);
    return this;
  }

  /** @param {string} name */
  getHeader(name) {
    return this.#headers.get(name.toLowerCase())?.[1];
  }

  /** @param {string} name */
  hasHeader(name) {
    return this.#headers.has(name.toLowerCase());
  }

  /** @param {string} name */
  removeHeader(name) {
    this._checkUnsent();
    this.#headers.delete(name.toLowerCase());
  }

  getHeaderNames() {
    return [...this.#headers.keys()];
  }

  getRawHeaderNames() {
    return Array.from(this.#headers.values(), ([name]) => name);
  }

  getHeaders() {
    return Object.setPrototypeOf(
      Object.fromEntries(Array.from(this.#headers, ([key, [, value]]) => [key, value])),
      null,
    );
  }

  setTimeout() {
    return this;
  }
}

/** Headers as an object, a list of pairs, or a flat list of names and values. @param {any} headers */
function pairsOf(headers) {
  if (!Array.isArray(headers)) return Object.entries(headers ?? {});
  return Array.isArray(headers[0]) ? headers : headers.flatMap((name, at) => (at % 2 ? [] : [[name, headers[at + 1]]]));
}

class ServerResponse extends OutgoingMessage {
  statusCode = 200;
  /** @type {string | undefined} */
  statusMessage;
  finished = false;
  /** @type {{ status: number, headers: [string, string][] } | undefined} Set from `writeHead` until it is sent. */
  #head;
  /** @type {ReadableStreamDefaultController | undefined} */
  #body;
  /** @type {(() => void) | undefined} Ends a write that waits for the client. */
  #resume;

  /** @param {any} request */
  constructor(request) {
    super();
    this.req = request;
    this.socket = this.connection = request.socket;
  }

  /** @param {number} code @param {any} [reason] @param {any} [headers] */
  writeHead(code, reason, headers) {
    this._checkUnsent();
    const status = code | 0;
    if (status < 200 || status > 599)
      throw coded(RangeError, "ERR_HTTP_INVALID_STATUS_CODE", `Invalid status code: ${code}`);
    this.statusCode = status;
    this.statusMessage = typeof reason === "string" ? reason : this.statusMessage || STATUS_CODES[status];
    this.setHeaders(pairsOf(typeof reason === "string" ? headers : (headers ?? reason)));
    const { connection: _, "transfer-encoding": __, ...sent } = this.getHeaders();
    this.#head = {
      status,
      headers: Object.entries(sent).flatMap(([name, values]) => [values].flat().map((value) => [name, `${value}`])),
    };
    this._header = `HTTP/1.1 ${status} ${this.statusMessage}\r\n\r\n`;
    return this;
  }

  /** Middleware wraps `writeHead`, to add headers at the last moment. */
  _implicitHeader() {
    this.writeHead(this.statusCode);
  }

  /** Sends the head once, with a whole body or else with a stream. @param {any} [whole] */
  #respond(whole) {
    if (!this._header) this._implicitHeader();
    const head = this.#head;
    if (!head || this.destroyed) return;
    const isEmpty = [204, 205, 304].includes(head.status);
    // Such a response ends the invocation, but express-session saves or destroys its session between `write` and `end`.
    if (isEmpty && !whole) return;
    this.#head = undefined;
    const source = {
      start: (controller) => (this.#body = controller),
      pull: () => this.#endWrite(),
      cancel: () => void this.destroy(),
    };
    const hasBody = this.req.method !== "HEAD" && !isEmpty;
    this.socket?.[RESPOND]?.(new Response(hasBody ? (whole ?? new ReadableStream(source, QUEUE)) : null, head));
  }

  #endWrite() {
    const resume = this.#resume;
    this.#resume = undefined;
    resume?.();
  }

  flushHeaders() {
    this.#respond();
  }

  /** @param {any} chunk @param {any} [encoding] @param {any} [callback] */
  write(chunk, encoding, callback) {
    // A stream would fail, and with it the part of the body that still waits.
    if (this.finished) return false;
    this.#respond();
    return super.write(chunk, encoding, callback);
  }

  /** @param {any[]} args */
  end(...args) {
    if (this.finished) return this;
    const [chunk, encoding] = args.filter((argument) => typeof argument !== "function");
    if (chunk && typeof chunk !== "string" && !(chunk instanceof Uint8Array))
      throw coded(TypeError, "ERR_INVALID_ARG_TYPE", "a body must be a string or bytes");
    const bytes = chunk instanceof Uint8Array ? chunk : Buffer.from(chunk || "", encoding);
    this.#respond(bytes);
    this.finished = true;
    return super.end(
      bytes,
      args.find((argument) => typeof argument === "function"),
    );
  }

  /** @param {Uint8Array} chunk @param {unknown} _ @param {() => void} done */
  _write(chunk, _, done) {
    // The writer may reuse its buffer.
    if (chunk.length > 0) this.#body?.enqueue(new Uint8Array(chunk));
    if (this.#body && this.#body.desiredSize <= 0) this.#resume = done;
    else done();
  }

  /** @param {() => void} done */
  _final(done) {
    this.#body?.close();
    this.#body = undefined;
    done();
  }

  /** @param {Error | null} error @param {() => void} done */
  _destroy(error, done) {
    if (!this.writableFinished) {
      const reason = error ?? coded(Error, "ECONNRESET", "the response was destroyed before its end");
      this.#body?.error(reason);
      this.socket?.destroy?.(reason);
      this.#endWrite();
    }
    done();
  }

  // The gateway sends no interim responses and no trailers.
  addTrailers() {}
  writeContinue() {}
  /** @param {object} _hints @param {() => void} [done] */
  writeEarlyHints(_hints, done) {
    done?.();
  }
}

module.exports = {
  IncomingMessage,
  OutgoingMessage,
  RESPOND,
  ServerResponse,
  pairsOf,
  readFrom,
  validateHeaderName,
  validateHeaderValue,
};
