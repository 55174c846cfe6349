// The arguments of `HTMLRewriter`'s handlers. They collect edits, which the host applies after the handler has ended.
// Several handlers may get the same token, so its data follows the edits.
import { Response } from "../response.js";
import { ReadableStream } from "../streams/readable.js";

/**
 * @typedef {{ method: string, text?: string, name?: string, html?: boolean, body?: Response }} Edit
 * @typedef {{ data: any, edits: Edit[], onEndTag?: Function, hasEnded?: boolean }} Call One call of a handler.
 * @typedef {{ html?: boolean } | undefined} Options
 */

const textOf = (/** @type {unknown} */ value) => `${value}`.toWellFormed();
const lowerCase = (/** @type {unknown} */ name) => textOf(name).replace(/[A-Z]+/g, (text) => text.toLowerCase());

/** @param {unknown} isValid @param {string} problem */
function check(isValid, problem) {
  if (!isValid) throw new TypeError(`Parser error: ${problem}`);
}

/** @type {(token: Token) => Call} */
let callOf;

class Token {
  #call;

  static {
    callOf = (token) => {
      if (!token.#call.hasEnded) return token.#call;
      throw new TypeError("This content token is no longer valid: use it only until its handler has ended.");
    };
  }

  /** @param {Call} call */
  constructor(call) {
    this.#call = call;
  }
}

/** @type {<T extends Token>(token: T, edit: Edit, changes?: object) => T} */
function edited(token, edit, changes) {
  const { edits, data } = callOf(token);
  edits.push(edit);
  Object.assign(data, changes);
  return token;
}

/** @type {(method: string, content: unknown, options: Options) => Edit} */
function insertion(method, content, options) {
  const html = Boolean(options?.html);
  if (content instanceof ReadableStream) content = new Response(content);
  return content instanceof Response ? { method, html, body: content } : { method, html, text: textOf(content) };
}

class Node extends Token {
  get removed() {
    return callOf(this).data.removed ?? false;
  }

  /** @param {unknown} content @param {Options} options */
  before(content, options) {
    return edited(this, insertion("before", content, options));
  }

  /** @param {unknown} content @param {Options} options */
  after(content, options) {
    return edited(this, insertion("after", content, options));
  }

  /** @param {unknown} content @param {Options} options */
  replace(content, options) {
    return edited(this, insertion("replace", content, options), { removed: true });
  }

  remove() {
    return edited(this, { method: "remove" }, { removed: true });
  }
}

class Element extends Node {
  get tagName() {
    return callOf(this).data.name;
  }

  set tagName(value) {
    const text = textOf(value);
    check(/^[a-zA-Z][^ \n\r\t\f/>]*$/.test(text), "a tag name starts with a letter, and has no space, `/` or `>`");
    edited(this, { method: "set", text }, { name: lowerCase(text), isRenamed: true });
  }

  get namespaceURI() {
    return callOf(this).data.namespace;
  }

  /** @returns {string[][]} */
  get #attributes() {
    return callOf(this).data.attributes;
  }

  get attributes() {
    return this.#attributes.map((pair) => [...pair]).values();
  }

  /** @param {unknown} name */
  #find(name) {
    const wanted = lowerCase(name);
    return this.#attributes.find((pair) => pair[0] === wanted);
  }

  /** @param {unknown} name */
  getAttribute(name) {
    return this.#find(name)?.[1] ?? null;
  }

  /** @param {unknown} name */
  hasAttribute(name) {
    return this.#find(name) !== undefined;
  }

  /** @param {unknown} key @param {unknown} value */
  setAttribute(key, value) {
    const name = lowerCase(key);
    const text = textOf(value);
    check(/^[^ \n\r\t\f/>=]+$/.test(name), "an attribute name is not empty, and has no space, `/`, `>` or `=`");
    const existing = this.#find(name);
    if (existing) existing[1] = text;
    else this.#attributes.push([name, text]);
    return edited(this, { method: "setAttribute", name, text });
  }

  /** @param {unknown} key */
  removeAttribute(key) {
    const name = lowerCase(key);
    const attributes = this.#attributes.filter((pair) => pair[0] !== name);
    return edited(this, { method: "removeAttribute", name }, { attributes });
  }

  /** @param {unknown} content @param {Options} options */
  prepend(content, options) {
    return edited(this, insertion("prepend", content, options));
  }

  /** @param {unknown} content @param {Options} options */
  append(content, options) {
    return edited(this, insertion("append", content, options));
  }

  /** @param {unknown} content @param {Options} options */
  setInnerContent(content, options) {
    return edited(this, insertion("setInnerContent", content, options));
  }

  removeAndKeepContent() {
    return edited(this, { method: "removeAndKeepContent" }, { removed: true });
  }

  /** As on Cloudflare, an element has one such handler, the last. @param {Function} handler */
  onEndTag(handler) {
    const call = callOf(this);
    check(call.data.hasEnd, "No end tag.");
    if (typeof handler !== "function") throw new TypeError("onEndTag needs a function");
    if (call.data.endTagOwner) call.data.endTagOwner.onEndTag = undefined;
    call.data.endTagOwner = call;
    call.onEndTag = handler;
  }
}

class EndTag extends Node {
  get name() {
    return callOf(this).data.name;
  }

  set name(value) {
    edited(this, { method: "set", text: textOf(value) }, { name: lowerCase(value) });
  }
}

class Comment extends Node {
  get text() {
    return callOf(this).data.text;
  }

  set text(value) {
    const text = textOf(value);
    check(!/--!?>|^-?>/.test(text), "the text would end the comment");
    edited(this, { method: "set", text }, { text });
  }
}

class Text extends Node {
  get text() {
    return callOf(this).data.text;
  }

  get lastInTextNode() {
    return callOf(this).data.isLast;
  }
}

class Doctype extends Token {
  get name() {
    return callOf(this).data.name;
  }

  get publicId() {
    return callOf(this).data.publicId;
  }

  get systemId() {
    return callOf(this).data.systemId;
  }
}

class DocumentEnd extends Token {
  /** @param {unknown} content @param {Options} options */
  append(content, options) {
    return edited(this, insertion("append", content, options));
  }
}

/** The class for each `kind` that the host names. */
export const TOKENS = {
  element: Element,
  endTag: EndTag,
  comment: Comment,
  text: Text,
  doctype: Doctype,
  end: DocumentEnd,
};
