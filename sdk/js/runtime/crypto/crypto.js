// The global `crypto`.
import { system } from "orama:native";
import { bytesOf, tag } from "../bytes.js";
import { randomBytes } from "./primitives.js";
import { SubtleCrypto } from "./subtle.js";

const RANDOM_MAX_BYTES = 65536;

export class QuotaExceededError extends DOMException {
  constructor(message = "", { quota = null, requested = null } = {}) {
    super(message, "QuotaExceededError");
    this.quota = quota;
    this.requested = requested;
  }
}

export class Crypto {
  subtle = new SubtleCrypto();

  getRandomValues(array) {
    if (!/^(?:Big)?(?:Int|Uint)/.test(array?.[Symbol.toStringTag])) {
      throw new DOMException("The data argument must be an integer-type TypedArray", "TypeMismatchError");
    }
    if (array.byteLength > RANDOM_MAX_BYTES) throw new QuotaExceededError("The requested length exceeds 65,536 bytes");
    system.fill(bytesOf(array));
    return array;
  }

  randomUUID() {
    const bytes = randomBytes(16);
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    return bytes.toHex().replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }
}

tag(Crypto);

export const crypto = new Crypto();
