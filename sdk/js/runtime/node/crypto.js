// The common part of `node:crypto`. Its hashes and ciphers are not streams.
import { system } from "orama:native";
import { bytesOf, concat } from "../bytes.js";
import { crypto } from "../crypto/crypto.js";
import { SECRET } from "../crypto/keys.js";
import { CIPHERS, createCipheriv, createDecipheriv } from "../crypto/node-ciphers.js";
import { KeyObject, absent, bytesFrom, coded, constants, hashName, output, secretOf } from "../crypto/node-keys.js";
import * as keys from "../crypto/node-keys.js";
import * as passwords from "../crypto/password-hash.js";
import * as primitives from "../crypto/primitives.js";

export { KeyObject, constants, createCipheriv, createDecipheriv };
export const { createPrivateKey, createPublicKey, createSecretKey } = keys;
export const webcrypto = crypto;
export const { subtle } = crypto;
export const getRandomValues = (array) => crypto.getRandomValues(array);
export const randomUUID = () => crypto.randomUUID();
export const getHashes = () => ["md5", "sha1", "sha256", "sha384", "sha512"];
export const getCiphers = () => [...CIPHERS];
export const getFips = () => 0;

function checked(name, value, min, max) {
  if (typeof value !== "number") throw coded(TypeError, "ERR_INVALID_ARG_TYPE", `"${name}" must be a number`);
  if (Number.isInteger(value) && value >= min && value <= max) return value;
  throw coded(RangeError, "ERR_OUT_OF_RANGE", `"${name}" must be an integer from ${min} to ${max}`);
}

const size = (name, value) => checked(name, value, 0, 2 ** 31 - 1);

/** Makes a function that passes its result to a callback, if the last argument is one. */
const withCallback =
  (compute) =>
  (...values) => {
    if (typeof values.at(-1) !== "function") return compute(...values);
    const callback = values.pop();
    Promise.try(compute, ...values).then((result) => callback(null, result), callback);
  };

/** Collects the input of a hash or a signature. */
class Input {
  #chunks = [];

  update(data, encoding) {
    this.#chunks.push(bytesFrom(data, encoding).slice());
    return this;
  }

  /** @protected */
  get bytes() {
    return concat(this.#chunks);
  }
}

export class Hash extends Input {
  #name;

  constructor(algorithm) {
    super();
    this.#name = /^md5$/i.test(algorithm) ? "MD5" : hashName(algorithm);
  }

  copy() {
    return new Hash(this.#name).update(this.bytes);
  }

  digest(encoding) {
    return output(primitives.digest(this.#name, this.bytes), encoding);
  }
}

export class Hmac extends Input {
  #name;
  #key;

  constructor(algorithm, key, options) {
    super();
    this.#name = `HS${hashName(algorithm).slice(4)}`;
    this.#key = { k: secretOf(key, options?.encoding) };
  }

  digest(encoding) {
    return output(primitives.sign(this.#name, SECRET, this.#key, this.bytes), encoding);
  }
}

class Signature extends Input {
  #hash;

  constructor(algorithm) {
    super();
    this.#hash = hashName(algorithm);
  }

  write(data, encoding) {
    return Boolean(this.update(data, encoding));
  }

  end(data, encoding) {
    return data === undefined ? this : this.update(data, encoding);
  }

  sign(key, encoding) {
    return output(keys.sign(this.#hash, this.bytes, key), encoding);
  }

  verify(key, signature, encoding) {
    return keys.verify(this.#hash, this.bytes, key, bytesFrom(signature, encoding));
  }
}

export const createHash = (algorithm) => new Hash(algorithm);
export const createHmac = (algorithm, key, options) => new Hmac(algorithm, key, options);
export const createSign = (algorithm) => new Signature(algorithm);
export const createVerify = createSign;
export const hash = (algorithm, data, encoding = "hex") => new Hash(algorithm).update(data).digest(encoding);
export const sign = withCallback(keys.sign);
export const verify = withCallback(keys.verify);

export function timingSafeEqual(left, right) {
  if (bytesOf(left).length === bytesOf(right).length) return primitives.isEqual(bytesOf(left), bytesOf(right));
  throw coded(RangeError, "ERR_CRYPTO_TIMING_SAFE_EQUAL_LENGTH", "Input buffers must have the same byte length");
}

export function randomFillSync(buffer, offset = 0, length = undefined) {
  const bytes = bytesOf(buffer);
  const unit = buffer.BYTES_PER_ELEMENT ?? 1;
  const elements = bytes.length / unit;
  const start = checked("offset", offset, 0, elements);
  const end = start + checked("size", length ?? elements - start, 0, elements - start);
  system.fill(bytes.subarray(start * unit, end * unit));
  return buffer;
}

export const randomFill = withCallback(randomFillSync);
export const randomBytes = withCallback((length) => output(primitives.randomBytes(size("size", length))));
export const randomInt = withCallback((first, second) => {
  const [min, max] = second === undefined ? [0, first] : [first, second];
  checked("min", min, Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
  const range = checked("max", max, min + 1, min + 2 ** 48 - 1) - min;
  for (;;) {
    const random = primitives.randomBytes(6).reduce((sum, byte) => sum * 256 + byte, 0);
    // Rejection sampling, to avoid modulo bias.
    if (random < 2 ** 48 - (2 ** 48 % range)) return min + (random % range);
  }
});

export function pbkdf2Sync(password, salt, iterations, length, digest) {
  const parameters = { hash: hashName(digest), iterations: checked("iterations", iterations, 1, 2 ** 31 - 1) };
  return output(
    passwords.pbkdf2(bytesFrom(password), bytesFrom(salt), { ...parameters, length: size("keylen", length) }),
  );
}

/** The node's limit applies instead of `maxmem`. */
export function scryptSync(password, salt, length, options) {
  const { cost = 16384, blockSize = 8, parallelization = 1 } = options ?? {};
  const { N = cost, r = blockSize, p = parallelization } = options ?? {};
  const parameters = { N: size("N", N), r: size("r", r), p: size("p", p), length: size("keylen", length) };
  return output(passwords.scrypt(bytesFrom(password), bytesFrom(salt), parameters));
}

export const hkdfSync = (digest, key, salt, info, length) =>
  primitives.hkdf(hashName(digest), secretOf(key), bytesFrom(salt), bytesFrom(info), size("keylen", length)).buffer;

export const pbkdf2 = withCallback(pbkdf2Sync);
export const scrypt = withCallback(scryptSync);
export const hkdf = withCallback(hkdfSync);

// Stubs that throw when called, because packages import these names without using them.
const throwing = (_, name) => () => {
  throw absent(name);
};
// biome-ignore format: a list of names
export const {
  Certificate, Cipheriv, Decipheriv, DiffieHellman, ECDH, Sign, Verify, X509Certificate, checkPrime, checkPrimeSync,
  createDiffieHellman, createDiffieHellmanGroup, createECDH, diffieHellman, generateKey, generateKeyPair,
  generateKeyPairSync, generateKeySync, generatePrime, generatePrimeSync, getCipherInfo, getCurves, getDiffieHellman,
  privateDecrypt, privateEncrypt, publicDecrypt, publicEncrypt,
} = new Proxy(/** @type {Record<string, () => never>} */ ({}), { get: throwing });

export * as default from "./crypto.js";
