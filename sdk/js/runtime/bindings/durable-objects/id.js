// The id of an object.

/** @type {(method: string, receiver: string, type: string) => TypeError} */
export const wrongArgument = (method, receiver, type) =>
  new TypeError(`Failed to execute '${method}' on '${receiver}': parameter 1 is not of type '${type}'.`);

export class DurableObjectId {
  #hex;

  /** @param {string} hex @param {string} [name] */
  constructor(hex, name) {
    this.#hex = hex;
    this.jurisdiction = undefined;
    this.name = name;
    // A stub sends the name as the one that the id was derived from.
    Object.defineProperty(this, "name", { writable: false });
  }

  toString() {
    return this.#hex;
  }

  /** @param {unknown} other */
  equals(other) {
    if (!(other instanceof DurableObjectId)) throw wrongArgument("equals", "DurableObjectId", "DurableObjectId");
    return this.#hex === other.#hex;
  }

  get [Symbol.toStringTag]() {
    return "DurableObjectId";
  }
}
