// @ts-check
// The parts of recent JavaScript that the runtime uses, and that Node.js lacks before version 22 or 25.

/** @param {object} target @param {Record<string, unknown>} members */
function addMissing(target, members) {
  for (const [name, value] of Object.entries(members))
    if (!(name in target)) Object.defineProperty(target, name, { value, writable: true, configurable: true });
}

addMissing(Uint8Array, {
  fromBase64: (/** @type {string} */ text) => new Uint8Array(Buffer.from(text, "base64")),
  fromHex: (/** @type {string} */ text) => new Uint8Array(Buffer.from(text, "hex")),
});

addMissing(Uint8Array.prototype, {
  /**
   * @this {Uint8Array}
   * @param {{ alphabet?: string, omitPadding?: boolean }} options
   */
  toBase64(options = {}) {
    const { alphabet, omitPadding } = options;
    const standard = Buffer.from(this).toString("base64");
    const text = alphabet === "base64url" ? standard.replaceAll("+", "-").replaceAll("/", "_") : standard;
    return omitPadding ? text.replaceAll("=", "") : text;
  },
  /** @this {Uint8Array} */
  toHex() {
    return Buffer.from(this).toString("hex");
  },
});

addMissing(Promise, {
  withResolvers() {
    const resolvers = {};
    const promise = new Promise((resolve, reject) => Object.assign(resolvers, { resolve, reject }));
    return { promise, ...resolvers };
  },
});

function BaseIterator() {}
BaseIterator.prototype = Object.getPrototypeOf(Object.getPrototypeOf([].values()));
addMissing(globalThis, { Iterator: BaseIterator });
