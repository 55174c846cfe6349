// Installs the Web APIs on the global object.
import { system } from "orama:native";
import { Blob, File } from "./blob.js";
import { structuredClone } from "./clone.js";
import { CompressionStream, DecompressionStream } from "./compression.js";
import { console } from "./console.js";
import { Crypto, QuotaExceededError, crypto } from "./crypto/crypto.js";
import { DigestStream } from "./crypto/digest-stream.js";
import { CryptoKey } from "./crypto/keys.js";
import { SubtleCrypto } from "./crypto/subtle.js";
import { TextDecoder, TextDecoderStream, TextEncoder, TextEncoderStream } from "./encoding.js";
import {
  AbortController,
  AbortSignal,
  CloseEvent,
  CustomEvent,
  ErrorEvent,
  Event,
  EventTarget,
  MessageEvent,
} from "./events.js";
import { fetch } from "./fetch.js";
import { FormData } from "./form-data.js";
import * as scope from "./global-scope.js";
import { Headers } from "./headers.js";
import { intl } from "./intl/intl.js";
import { clearTimeout, ignoreTopLevelRejections, setImmediate, setInterval, setTimeout } from "./loop.js";
import { MessageChannel, MessagePort } from "./message-channel.js";
import { Performance, performance } from "./performance.js";
import { Request, provideCf } from "./request.js";
import { Response } from "./response.js";
import * as streams from "./streams/globals.js";
import { URLSearchParams } from "./search-params.js";
import { URL } from "./url.js";
import { WebSocket } from "./websocket.js";
import { URLPattern } from "./url-pattern.js";
import { isWrangler } from "./declared.js";

const globals = {
  ...{ TextDecoder, TextDecoderStream, TextEncoder, TextEncoderStream, CompressionStream, DecompressionStream },
  ...{ MessageChannel, MessagePort, URLPattern },
  ...scope,
  ...{ AbortController, AbortSignal, CloseEvent, CustomEvent, ErrorEvent, Event, EventTarget, MessageEvent },
  ...streams,
  ...{ Blob, File, FormData, Headers, Request, Response, URL, URLSearchParams, WebSocket, fetch },
  ...{ Crypto, CryptoKey, QuotaExceededError, SubtleCrypto, crypto, Intl: intl },
  ...{ setTimeout, setInterval, clearTimeout, clearInterval: clearTimeout, setImmediate, clearImmediate: clearTimeout },
  ...{ console, Performance, performance, structuredClone, self: globalThis },
};

for (const [name, value] of Object.entries(globals)) {
  Object.defineProperty(globalThis, name, { value, writable: true, configurable: true });
}
Math.random = system.random;

// Set from here, because declared.js imports the bindings, which import most of the runtime.
if (isWrangler) {
  // Packages such as pg choose their code for Workers by this name.
  scope.navigator.userAgent = "Cloudflare-Workers";
  globalThis.scheduler = { wait: (/** @type {number} */ delay) => new Promise((done) => setTimeout(done, delay)) };
  /** @this {Headers} @param {string} name */
  function getAll(name) {
    if (!/^set-cookie$/i.test(name)) throw new TypeError("getAll() accepts only Set-Cookie");
    return this.getSetCookie();
  }
  Object.defineProperty(Headers.prototype, "getAll", { value: getAll, writable: true, configurable: true });
  /** @this {any} @param {number} min @param {ArrayBufferView} view */
  function readAtLeast(min, view) {
    return this.read(view, { min }).then(({ value, done }) => ({ value, done: done && !value?.byteLength }));
  }
  Object.assign(streams.ReadableStreamBYOBReader.prototype, { readAtLeast });
  Object.assign(crypto, { DigestStream });
  for (const name of ["WorkerGlobalScope", "ServiceWorkerGlobalScope"]) {
    const value = Object.defineProperties(class {}, {
      name: { value: name },
      [Symbol.hasInstance]: { value: (it) => it === globalThis },
    });
    Object.defineProperty(globalThis, name, { value, writable: true, configurable: true });
  }
  ignoreTopLevelRejections();
  provideCf();
}
