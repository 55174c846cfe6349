// The AES ciphers of `node:crypto`.
//
// The host keeps no state, so each `update` processes all input so far and returns the part that is new.
import { concat } from "../bytes.js";
import { webCall } from "../web-call.js";
import { absent, bytesFrom, coded, output, secretOf } from "./node-keys.js";
import { base64 } from "./primitives.js";

const BLOCK = 16;

export const CIPHERS = ["cbc", "ctr", "gcm"].flatMap((mode) => [128, 192, 256].map((bits) => `aes-${bits}-${mode}`));

/** The number of bytes at the start that are whole characters in the encoding. */
function wholeCharacters(bytes, encoding = "") {
  const { length } = bytes;
  if (/^base64/i.test(encoding)) return length - (length % 3);
  if (/^(?:utf-?16le|ucs-?2)$/i.test(encoding)) return length - (length % 2);
  if (!/^utf-?8$/i.test(encoding)) return length;
  const last = bytes.findLastIndex((byte) => (byte & 0xc0) !== 0x80);
  return last >= 0 && Math.clz32(~(bytes[last] << 24)) > length - last ? last : length;
}

class Cipher {
  #isDecipher;
  #key;
  #options;
  #input = new Uint8Array();
  /** The number of bytes of output that were returned. */
  #returned = 0;
  #tag;
  #isFinal = false;

  constructor(isDecipher, algorithm, key, iv, options) {
    const name = `${algorithm}`.toLowerCase().replace(/^aes(\d+)$/, "aes-$1-cbc");
    if (!CIPHERS.includes(name)) throw absent(`The cipher ${algorithm}`);
    const [, bits, mode] = name.toUpperCase().split("-");
    this.#isDecipher = isDecipher;
    this.#key = secretOf(key);
    if (this.#key.length * 8 !== Number(bits))
      throw coded(RangeError, "ERR_CRYPTO_INVALID_KEYLEN", "Invalid key length");
    if (mode !== "GCM" && bytesFrom(iv).length !== BLOCK)
      throw coded(TypeError, "ERR_CRYPTO_INVALID_IV", "Invalid initialization vector");
    this.#options = {
      name: `AES-${mode}`,
      iv: base64(bytesFrom(iv)),
      additionalData: "",
      tagLength: (options?.authTagLength ?? BLOCK) * 8,
      counterLength: 128,
      unpadded: false,
    };
  }

  #run(isDecipher, data, changes) {
    return webCall(isDecipher ? "crypto.decrypt" : "crypto.encrypt", { ...this.#options, ...changes }, this.#key, data);
  }

  #check(isAllowed) {
    if (!isAllowed) throw coded(Error, "ERR_CRYPTO_INVALID_STATE", "Invalid state for this operation");
  }

  update(data, inputEncoding, outputEncoding) {
    this.#check(!this.#isFinal);
    this.#input = concat([this.#input, bytesFrom(data, inputEncoding)]);
    const isCbc = this.#options.name === "AES-CBC";
    let { length } = this.#input;
    // Hold back the last block, which may be padding.
    if (isCbc && this.#isDecipher && !this.#options.unpadded) length = Math.max(length - 1, 0);
    if (isCbc) length -= length % BLOCK;
    // In CTR and GCM, decryption is the same operation as encryption. `final` checks the GCM tag.
    const result = this.#run(isCbc && this.#isDecipher, this.#input.subarray(0, length), { unpadded: true });
    const unreturned = result.subarray(this.#returned, length);
    const chunk = unreturned.subarray(0, wholeCharacters(unreturned, outputEncoding));
    this.#returned += chunk.length;
    return output(chunk, outputEncoding);
  }

  final(encoding) {
    const isGcm = this.#options.name === "AES-GCM";
    this.#check(!this.#isFinal && !(isGcm && this.#isDecipher && !this.#tag));
    this.#isFinal = true;
    let result = this.#run(this.#isDecipher, concat([this.#input, this.#tag ?? []]));
    if (isGcm && !this.#isDecipher)
      [result, this.#tag] = [result.slice(0, this.#input.length), result.slice(this.#input.length)];
    return output(result.subarray(this.#returned), encoding);
  }

  setAAD(data, options) {
    this.#check(this.#options.name === "AES-GCM" && this.#input.length === 0);
    const earlier = Uint8Array.fromBase64(this.#options.additionalData);
    this.#options.additionalData = base64(concat([earlier, bytesFrom(data, options?.encoding)]));
    return this;
  }

  getAuthTag() {
    this.#check(!this.#isDecipher && this.#tag);
    return output(this.#tag.slice());
  }

  /** The tag must have `authTagLength` bytes, 16 by default, so that a truncated tag is rejected. */
  setAuthTag(tag, encoding) {
    this.#check(this.#options.name === "AES-GCM" && this.#isDecipher && !this.#isFinal);
    const bytes = bytesFrom(tag, encoding).slice();
    if (bytes.length * 8 !== this.#options.tagLength)
      throw coded(TypeError, "ERR_CRYPTO_INVALID_AUTH_TAG", `Invalid authentication tag length: ${bytes.length}`);
    this.#tag = bytes;
    return this;
  }

  setAutoPadding(isPadded = true) {
    this.#options.unpadded = !isPadded;
    return this;
  }
}

export const createCipheriv = (algorithm, key, iv, options) => new Cipher(false, algorithm, key, iv, options);
export const createDecipheriv = (algorithm, key, iv, options) => new Cipher(true, algorithm, key, iv, options);
