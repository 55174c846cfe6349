// The keys and signatures of `node:crypto`.
import { bytesOf, concat, decode, isBinary } from "../bytes.js";
import { HASHES, kindOf } from "./algorithms.js";
import { INTEGER, SEQUENCE, content, element, elements, integer, invalidKey, sequence, unsigned } from "./der.js";
import { CryptoKey, KINDS, SECRET, materialOf, modulusLength, publicPart, readKey, typeOf, writeKey } from "./keys.js";
import * as primitives from "./primitives.js";

export const constants = {
  RSA_PKCS1_PADDING: 1,
  RSA_PKCS1_PSS_PADDING: 6,
  RSA_PSS_SALTLEN_DIGEST: -1,
};
const PEM_TYPES = {
  "PRIVATE KEY": "pkcs8",
  "PUBLIC KEY": "spki",
  "RSA PRIVATE KEY": "pkcs1",
  "RSA PUBLIC KEY": "pkcs1",
  "EC PRIVATE KEY": "sec1",
  CERTIFICATE: "certificate",
};

export const coded = (Class, code, message) => Object.assign(new Class(message), { code });
export const absent = (feature) =>
  coded(Error, "ERR_FEATURE_UNAVAILABLE_ON_PLATFORM", `node:crypto: ${feature} is not supported`);

/** Converts a string or binary argument. */
export const bytesFrom = (data, encoding) =>
  bytesOf(typeof data === "string" ? globalThis.Buffer.from(data, encoding) : data);

/** Converts a result to a Buffer, or to a string if there is an encoding. */
export function output(bytes, encoding) {
  const buffer = globalThis.Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return encoding && encoding !== "buffer" ? buffer.toString(encoding) : buffer;
}

/** Converts a name such as "sha256" or "RSA-SHA256" to "SHA-256". */
export function hashName(algorithm) {
  const name = `${algorithm}`.toUpperCase().replace(/^(?:RSA-)?SHA-?/, "SHA-");
  if (!HASHES.includes(name)) throw absent(`The digest ${algorithm}`);
  return name;
}

/** @type {(key: KeyObject) => { kind: any, material: any }} */
let partsOf;

export class KeyObject {
  #parts;

  static {
    partsOf = (key) => key.#parts;
  }

  constructor(kind, material) {
    this.#parts = { kind, material };
    this.type = typeOf(material);
    if (kind === SECRET) {
      this.symmetricKeySize = material.k.length;
      return;
    }
    const { kty, crv } = kind.jwk;
    this.asymmetricKeyType = (kty === "OKP" ? crv : kty).toLowerCase();
    const namedCurve = { "P-256": "prime256v1", "P-384": "secp384r1" }[crv];
    this.asymmetricKeyDetails = material.n
      ? { modulusLength: modulusLength(material), publicExponent: BigInt(`0x${material.e.toHex()}`) }
      : { ...(namedCurve && { namedCurve }) };
  }

  static from(key) {
    if (!key.extractable) throw new TypeError("the CryptoKey is not extractable");
    return new KeyObject(kindOf(key.algorithm), materialOf(key));
  }

  get [Symbol.toStringTag]() {
    return "KeyObject";
  }

  /** @param {{ format?: string, type?: string, cipher?: string }} options */
  export({ format, type, cipher } = {}) {
    const { kind, material } = this.#parts;
    if (format === "jwk") return writeKey(kind, "jwk", material);
    if (kind === SECRET) return output(material.k.slice());
    if (cipher || (type !== "pkcs8" && type !== "spki")) throw absent(`Exporting ${cipher ?? type}`);
    const der = writeKey(kind, type, material);
    if (format === "der") return output(der);
    const label = `${this.type.toUpperCase()} KEY`;
    return `-----BEGIN ${label}-----\n${der.toBase64().replace(/.{1,64}/g, "$&\n")}-----END ${label}-----\n`;
  }

  equals(other) {
    const toJwk = ({ kind, material }) => JSON.stringify(writeKey(kind, "jwk", material));
    return primitives.isEqual(toJwk(this.#parts), toJwk(partsOf(other)));
  }
}

export const createSecretKey = (key, encoding) => new KeyObject(SECRET, { k: bytesFrom(key, encoding).slice() });

export function secretOf(key, encoding) {
  if (!(key instanceof KeyObject || key instanceof CryptoKey)) return bytesFrom(key, encoding).slice();
  if (key.type !== "secret") throw coded(TypeError, "ERR_CRYPTO_INVALID_KEY_OBJECT_TYPE", "expected a secret key");
  return (key instanceof KeyObject ? partsOf(key).material : materialOf(key)).k;
}

function readDer(type, der) {
  const members = sequence(der);
  if (type === "certificate") {
    // The public key is the sixth member of the signed part, after an optional version.
    const signed = elements(content(members[0], SEQUENCE));
    return readDer("spki", element(SEQUENCE, content(signed[signed[0]?.tag === 0xa0 ? 6 : 5], SEQUENCE)));
  }
  const { RSA } = KINDS;
  if (type === "pkcs1") return new KeyObject(RSA, members.length > 2 ? RSA.readPrivate(der) : RSA.readPublic(der));
  const identifier = members[{ spki: 0, pkcs8: 1, sec1: 2 }[type]]?.content.toHex();
  const kind = Object.values(KINDS).find((kind) => identifier && kind?.identifier.toHex().endsWith(identifier));
  if (!kind) throw absent("This type of key");
  return new KeyObject(kind, type === "sec1" ? kind.readPrivate(der) : readKey(kind, type, der));
}

/** Reads any form in which Node accepts an asymmetric key. */
function asymmetricKey(input) {
  if (input instanceof KeyObject) return input;
  if (input instanceof CryptoKey) return new KeyObject(kindOf(input.algorithm), materialOf(input));
  const { key, format, type, encoding } = typeof input === "string" || isBinary(input) ? { key: input } : input;
  if (key instanceof KeyObject || key instanceof CryptoKey) return asymmetricKey(key);
  if (format === "der") return readDer(type, bytesFrom(key, encoding));
  if (format === "jwk") {
    const kind = KINDS[key.crv ?? key.kty];
    if (!kind) throw absent("This type of key");
    return new KeyObject(kind, readKey(kind, "jwk", key));
  }
  const pem = /-----BEGIN ([A-Z ]*(?:KEY|CERTIFICATE))-----([^-]*)-----END/.exec(decode(bytesFrom(key, encoding)));
  if (!pem) throw invalidKey();
  if (!PEM_TYPES[pem[1]]) throw absent(pem[1]);
  return readDer(PEM_TYPES[pem[1]], Uint8Array.fromBase64(pem[2]));
}

export function createPrivateKey(input) {
  const key = asymmetricKey(input);
  if (key.type !== "private") throw coded(TypeError, "ERR_CRYPTO_INVALID_KEY_OBJECT_TYPE", "expected a private key");
  return key;
}

export function createPublicKey(input) {
  const { kind, material } = partsOf(asymmetricKey(input));
  if (kind === SECRET) throw coded(TypeError, "ERR_CRYPTO_INVALID_KEY_OBJECT_TYPE", "expected an asymmetric key");
  return new KeyObject(kind, publicPart(kind, material));
}

/** The host's name for a signature algorithm. */
function signatureName(hash, { kind, material }, { padding = constants.RSA_PKCS1_PADDING, saltLength }) {
  if (kind === KINDS.Ed25519) return "Ed25519";
  const bits = Number(hashName(hash ?? "sha256").slice(4));
  if (kind.jwk.crv === `P-${bits}`) return `ES${bits}`;
  if (kind === KINDS.RSA && bits >= 256 && modulusLength(material) >= 2048) {
    if (padding === constants.RSA_PKCS1_PADDING) return `RS${bits}`;
    const isUsualSalt = saltLength === constants.RSA_PSS_SALTLEN_DIGEST || saltLength === bits / 8;
    if (padding === constants.RSA_PKCS1_PSS_PADDING && isUsualSalt) return `PS${bits}`;
  }
  throw absent("This combination of key, digest, padding and salt length");
}

/** Whether the signature is two integers in DER, which Node prefers to their concatenation. */
const isDer = (name, options) => name.startsWith("ES") && options.dsaEncoding !== "ieee-p1363";

export function sign(hash, data, key) {
  const parts = partsOf(createPrivateKey(key));
  const name = signatureName(hash, parts, key);
  const signature = primitives.sign(name, parts.kind, parts.material, bytesFrom(data));
  if (!isDer(name, key)) return output(signature);
  const halves = [signature.subarray(0, parts.kind.size), signature.subarray(parts.kind.size)];
  return output(element(SEQUENCE, ...halves.map((half) => integer(unsigned(half)))));
}

export function verify(hash, data, key, signatureInput) {
  const parts = partsOf(createPublicKey(key));
  const name = signatureName(hash, parts, key);
  let signature = bytesOf(signatureInput);
  if (isDer(name, key)) {
    try {
      const halves = sequence(signature).map((half) => unsigned(content(half, INTEGER)));
      // Only the canonical encoding is valid.
      if (element(SEQUENCE, ...halves.map(integer)).toHex() !== signature.toHex()) return false;
      signature = concat(halves.flatMap((half) => [new Uint8Array(parts.kind.size - half.length), half]));
    } catch {
      return false;
    }
  }
  return primitives.verify(name, parts.kind, parts.material, bytesFrom(data), signature);
}
