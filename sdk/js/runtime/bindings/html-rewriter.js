// `HTMLRewriter`. The node parses (actors/web/src/html.rs), and this file calls the handlers between its two passes.
import { bind } from "../async-context.js";
import { bytesOf } from "../bytes.js";
import { Response } from "../response.js";
import { ReadableStream } from "../streams/readable.js";
import { webCall, webJson } from "../web-call.js";
import { TOKENS } from "./html-tokens.js";

/**
 * @typedef {{ kind: string, selector?: string, run: Function }} Handler
 * @typedef {import("./html-tokens.js").Call} Call
 */

/** At least what the node takes in one scan. */
const SLICE_BYTES = 32 * 1024;

const EMPTYING = ["remove", "replace", "setInnerContent"];

const release = (/** @type {number} */ id) => webCall("html.close", id);
const abandoned = new FinalizationRegistry(release);
let lastId = 0;

/** The source of a rewritten body. */
class Rewriting {
  #id = ++lastId;
  #handlers;
  #reader;
  /** @type {Uint8Array} */
  #input = new Uint8Array();
  #isClosed = false;
  /** @type {any} The data of the current token. */
  #token;
  #elements = 0;
  /** @type {Map<number, Call>} The calls that wait for an end tag, by the number of the element. */
  #open = new Map();
  /** @type {Set<number>} The open elements whose content is removed. */
  #emptied = new Set();

  /** @param {Handler[]} handlers @param {Response} response */
  constructor(handlers, response) {
    const charset = /;\s*charset="?([^";\s]+)/i.exec(response.headers.get("content-type") ?? "")?.[1];
    this.#handlers = handlers;
    this.#reader = response.body.getReader();
    webCall("html.open", { id: this.#id, charset, handlers });
    abandoned.register(this, this.#id);
  }

  /** @param {any} controller */
  async pull(controller) {
    try {
      for (let hasOutput = false; !hasOutput && !this.#isClosed; ) hasOutput = await this.#step(controller);
    } catch (error) {
      this.cancel(error);
      throw error;
    }
  }

  /** @param {unknown} [reason] */
  cancel(reason) {
    this.#isClosed = true;
    release(this.#id);
    this.#reader.cancel(reason).catch(() => {});
  }

  /** Rewrites a part of the input, and returns whether that gave output. @param {any} controller */
  async #step(controller) {
    while (this.#input.length === 0) {
      const { done, value } = await this.#reader.read();
      if (done) break;
      this.#input = bytesOf(value);
    }
    if (this.#isClosed) return false;
    const { consumed, calls } = webJson("html.scan", this.#id, this.#input.subarray(0, SLICE_BYTES));
    this.#input = this.#input.subarray(consumed);
    const edits = await this.#runHandlers(calls);
    if (this.#isClosed) return false;
    const output = webCall("html.apply", this.#id, JSON.stringify(edits));
    const hasOutput = output.length > 0;
    if (hasOutput) controller.enqueue(output);
    if (consumed === 0) {
      this.cancel();
      controller.close();
    }
    return hasOutput;
  }

  /** Returns the edits by the index of their call. @param {[number, object | null][]} calls */
  async #runHandlers(calls) {
    /** @type {Record<number, Call["edits"]>} */
    const edits = {};
    for (let index = 0; index < calls.length && !this.#isClosed; index++) {
      const [number, newToken] = calls[index];
      const data = (this.#token = newToken ?? this.#token);
      const handler = data.kind === "endTag" ? this.#endTagHandler(number) : this.#handlers[number].run;
      if (!handler) continue;
      if (newToken && data.kind === "element") data.removed = this.#emptied.size > 0;
      /** @type {Call} */
      const call = { data, edits: [] };
      try {
        const result = handler(new TOKENS[data.kind](call));
        if (typeof result?.then === "function") await result;
      } finally {
        call.hasEnded = true;
      }
      if (data.kind === "element") this.#elements++;
      if (data.hasEnd && call.edits.some(({ method }) => EMPTYING.includes(method))) this.#emptied.add(this.#elements);
      if (call.onEndTag) this.#open.set(this.#elements, call);
      if (call.edits.length > 0) edits[index] = call.edits;
      for (const edit of call.edits) if (edit.body) edit.text = await edit.body.text();
    }
    return edits;
  }

  /** @param {number} element */
  #endTagHandler(element) {
    this.#emptied.delete(element);
    const call = this.#open.get(element);
    if (!call) return undefined;
    this.#open.delete(element);
    if (call.data.isRenamed) this.#token.name = call.data.name;
    return call.onEndTag;
  }
}

class HTMLRewriter {
  /** @type {Handler[]} */
  #handlers = [];

  /** @param {string[]} kinds @param {any} object @param {string} [selector] */
  #add(kinds, object, selector) {
    for (const kind of kinds) {
      const method = object[kind];
      if (method === undefined) continue;
      if (typeof method !== "function") throw new TypeError(`the handler \`${kind}\` must be a function`);
      this.#handlers.push({ kind, selector, run: method.bind(object) });
    }
    return this;
  }

  /** @param {unknown} selector @param {object} handlers */
  on(selector, handlers) {
    const text = `${selector}`.toWellFormed();
    webCall("html.check", undefined, text);
    return this.#add(["element", "comments", "text"], handlers, text);
  }

  /** @param {object} handlers */
  onDocument(handlers) {
    return this.#add(["doctype", "comments", "text", "end"], handlers);
  }

  /** @param {Response} response */
  transform(response) {
    if (!(response instanceof Response)) throw new TypeError("transform needs a Response");
    if (response.type === "error") throw new TypeError("an error response cannot be transformed");
    if (!response.body) return response;
    const source = new Rewriting([...this.#handlers], response);
    const body = new ReadableStream({ pull: bind(source.pull.bind(source)), cancel: source.cancel.bind(source) });
    const rewritten = new Response(body, response);
    rewritten.headers.delete("content-length");
    return rewritten;
  }
}

Object.defineProperty(globalThis, "HTMLRewriter", { value: HTMLRewriter, writable: true, configurable: true });
