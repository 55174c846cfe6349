// `MIMEType` of `node:util`, which parses as the MIME Sniffing Standard says.
import { TOKEN } from "errors:";

export class MIMEParams extends Map {
  /** @param {string} name */
  get(name) {
    return super.get(name) ?? null;
  }

  toString() {
    const quoted = (/** @type {string} */ value) =>
      TOKEN.test(value) ? value : `"${value.replace(/["\\]/g, "\\$&")}"`;
    return Array.from(this, ([name, value]) => `${name}=${quoted(value)}`).join(";");
  }

  toJSON() {
    return this.toString();
  }
}

export class MIMEType {
  params = new MIMEParams();

  /** @param {unknown} input */
  constructor(input) {
    const [type, subtype = ""] = `${input}`.split(";", 1)[0].trim().toLowerCase().split("/");
    this.type = type;
    this.subtype = subtype;
    for (const [, key, quoted, plain] of `${input}`.matchAll(/;\s*([^;=\s]+)=(?:"((?:[^"\\]|\\.)*)"?|([^;]+))/g)) {
      const name = key.toLowerCase();
      if (TOKEN.test(name) && !this.params.has(name))
        this.params.set(name, quoted?.replace(/\\(.)/g, "$1") ?? plain.trimEnd());
    }
  }

  get essence() {
    return `${this.type}/${this.subtype}`;
  }

  toString() {
    return this.params.size > 0 ? `${this.essence};${this.params}` : this.essence;
  }

  toJSON() {
    return this.toString();
  }
}
