// The module `cloudflare:sockets`: outbound TCP and TLS.
import { host } from "orama:native";
import { bytesOf, decode, encode } from "../bytes.js";
import { Operation, inObject } from "../operations.js";
import { deferred, ignore } from "../streams/promises.js";
import { ReadableStream, stateOf } from "../streams/readable.js";
import { WritableStream, sinkOf } from "../streams/writable.js";

/** The kinds of commands, and of the frames that acknowledge them. */
const [CONNECTED, READ, WRITE, SHUTDOWN, START_TLS] = [1, 2, 3, 4, 5];
const CHUNK_MAX_BYTES = 65536;

/** The host's connection, which the sockets before and after `startTls` share. @param {string} address */
function dial(address) {
  const operation = new Operation(host.tcp_start(address));
  /** @type {PromiseWithResolvers<Uint8Array>[]} The latest command of each kind. */
  const pending = [];
  const connected = (pending[CONNECTED] = deferred()).promise;
  function next() {
    const frame = operation.next();
    // This wait serves all commands, including those of a later `blockConcurrencyWhile`.
    inObject?.neverHold(operation.descriptor);
    return frame;
  }
  const ended = (async () => {
    for (let frame; (frame = await next()); ) pending[frame.kind].resolve(frame.data);
    throw new Error("the socket is closed");
  })();
  ended.catch((error) => pending.map((command) => command.reject(error)));
  /** @param {number} kind @param {string | Uint8Array} data */
  const send = (kind, data = "") =>
    host.tcp_send(operation.descriptor, kind, data) ? (pending[kind] = deferred()).promise : ended;
  return { operation, connected, ended, send };
}

/**
 * @param {ReturnType<typeof dial>} connection
 * @param {{ hostname: string, secureTransport: string, allowHalfOpen?: boolean }} options
 * @param {Promise<unknown>} [flushed] The writes that precede the TLS handshake.
 */
function socketOf(connection, options, flushed) {
  const closed = deferred();
  const opened = connection.connected.then(async (address) => {
    await flushed;
    if (options.secureTransport === "on") await connection.send(START_TLS, options.hostname);
    return { remoteAddress: decode(address) };
  });
  // In a Durable Object, each command waits for the connection by itself, so that its result belongs to its caller.
  const loop = inObject;
  const started = loop ? undefined : opened;
  /** @type {typeof connection.send} */
  const send = loop ? (kind, data) => loop.inOwnTurn(opened.then(() => connection.send(kind, data))) : connection.send;
  const readable = new ReadableStream({
    type: "bytes",
    start: () => started,
    /** @param {import("../streams/byte-source.js").ReadableByteStreamController} controller */
    async pull(controller) {
      const chunk = await send(READ);
      if (chunk.length > 0) return controller.enqueue(chunk);
      controller.close();
      controller.byobRequest?.respond(0);
      if (!options.allowHalfOpen || !sink.isOpen) socket.close();
    },
  });
  const writable = new WritableStream({
    /** @param {{ signal: AbortSignal }} controller */
    start({ signal }) {
      // Unlike a sink's `abort`, the signal does not wait for a write that is blocked.
      signal.addEventListener("abort", release);
      return started;
    },
    /** @param {string | BufferSource} chunk */
    async write(chunk) {
      const bytes = typeof chunk === "string" ? encode(chunk) : bytesOf(chunk);
      for (let at = 0; at < bytes.length; ) await send(WRITE, bytes.subarray(at, (at += CHUNK_MAX_BYTES)));
    },
    async close() {
      if (!socket.upgraded) await send(SHUTDOWN);
      if (!source.isOpen) release();
    },
  });
  const [source, sink] = [stateOf(readable), sinkOf(writable)];
  function release() {
    if (!socket.upgraded) connection.operation.cancel();
    closed.resolve(undefined);
  }
  const socket = {
    readable,
    writable,
    opened: loop?.inOwnTurn(opened) ?? opened,
    closed: closed.promise,
    secureTransport: options.secureTransport,
    upgraded: false,
    /** Sends the queued writes first. */
    async close() {
      if (source.isOpen) source.cancel().catch(ignore);
      await (sink.closeRequest?.promise ?? sink.close()).catch(ignore);
      release();
    },
    /** @param {{ expectedServerHostname?: string }} [tls] */
    startTls(tls) {
      if (options.secureTransport !== "starttls" || !sink.isOpen)
        throw new TypeError('startTls can be called once, on an open socket with secureTransport: "starttls"');
      socket.upgraded = true;
      const hostname = tls?.expectedServerHostname ?? options.hostname;
      return socketOf(connection, { ...options, hostname, secureTransport: "on" }, socket.close());
    },
  };
  closed.promise.catch(ignore);
  if (loop) socket.opened.catch(ignore);
  (loop?.inOwnTurn(connection.ended) ?? connection.ended).catch((error) => {
    closed.reject(error);
    source.fail(error);
    sink.fail(error);
  });
  return socket;
}

/** @param {string | { hostname: string, port: number }} address @param {any} [options] */
export function connect(address, options) {
  const text = typeof address === "string" ? address : `${address.hostname}:${address.port}`;
  const [, hostname, port] = /^\[?([\w.:-]{1,255})\]?:(\d+)$/.exec(text) ?? [];
  if (!port) throw new TypeError("the address must be a host and a port, such as db.example.com:5432");
  const { secureTransport = "off", allowHalfOpen } = options ?? {};
  if (!["off", "on", "starttls"].includes(secureTransport))
    throw new TypeError('secureTransport must be "off", "on" or "starttls"');
  const connection = dial(hostname.includes(":") ? `[${hostname}]:${port}` : text);
  return socketOf(connection, { hostname, secureTransport, allowHalfOpen });
}
