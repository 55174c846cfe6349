// `crypto.subtle`. It checks parameters and converts keys; the node computes.
import { bytesOf, decode, encode, tag } from "../bytes.js";
import { webCall } from "../web-call.js";
import { HASHES, checkUse, checkedUsages, count, hashBits, hashOf, isAes, isKdf, jwaName } from "./algorithms.js";
import { keyAlgorithm, kindOf, known, makeKey, required, secretLength } from "./algorithms.js";
import { CryptoKey, KINDS, SECRET, materialOf, publicPart, readKey, unsupported, writeKey } from "./keys.js";
import { pbkdf2 } from "./password-hash.js";
import { base64, digest, hkdf, isEqual, randomBytes, sign, verify } from "./primitives.js";

const operationError = (message) => new DOMException(message, "OperationError");

/** The host's name for a signature algorithm. */
function signatureName(params, key, usage) {
  const name = checkUse(params, key, usage);
  const { algorithm } = key;
  if (name === "ECDSA" && `P-${hashBits(params)}` !== algorithm.namedCurve)
    throw unsupported("A hash of another size than the curve");
  if (name === "RSA-PSS" && params.saltLength * 8 !== hashBits(algorithm))
    throw unsupported("A salt of another length than the hash");
  if (algorithm.modulusLength < 2048) throw unsupported("An RSA key of less than 2048 bits");
  if (algorithm.modulusLength && algorithm.hash.name === "SHA-1") throw unsupported("RSA with SHA-1");
  return jwaName(algorithm);
}

function cipher(operation, usage, params, key, data) {
  const name = checkUse(params, key, usage);
  const options = { name };
  if (name === "AES-CTR") {
    options.iv = base64(required(params, "counter"));
    options.counterLength = count(params, "length", 255);
  } else if (name !== "AES-KW") options.iv = base64(required(params, "iv"));
  if (name === "AES-GCM") {
    options.tagLength = params.tagLength === undefined ? 128 : count(params, "tagLength", 255);
    if (params.additionalData !== undefined) options.additionalData = base64(params.additionalData);
  }
  return webCall(operation, options, materialOf(key).k, bytesOf(data));
}

/** Truncates to `length` bits, and zeroes the unused bits of the last byte. */
function firstBits(bytes, length) {
  const first = bytes.slice(0, Math.ceil(length / 8));
  if (length % 8) first[first.length - 1] &= 0xff00 >> (length % 8);
  return first;
}

function agree(name, params, key, length) {
  const peerKey = required(params, "public");
  if (!(peerKey instanceof CryptoKey)) throw new TypeError("the algorithm's public is not a CryptoKey");
  const kind = kindOf(key.algorithm);
  if (peerKey.type !== "public" || peerKey.algorithm.name !== name || kindOf(peerKey.algorithm) !== kind)
    throw new DOMException("The public key does not fit the private key", "InvalidAccessError");
  const secret = webCall("crypto.agree", kind.jwk.crv, materialOf(key).d, kind.writePublic(materialOf(peerKey)));
  if (length > secret.length * 8) throw operationError(`The shared secret has only ${secret.length * 8} bits`);
  return firstBits(secret, length ?? secret.length * 8);
}

/** `length` is in bits, or null. */
function derive(usage, params, key, length) {
  const name = checkUse(params, key, usage);
  if (!isKdf(name)) return agree(name, params, key, length);
  const [hash, salt] = [hashOf(params), bytesOf(required(params, "salt"))];
  if (length === null || length % 8) throw operationError("The length must be a multiple of 8");
  if (name === "HKDF") return hkdf(hash, materialOf(key).k, salt, required(params, "info"), length / 8);
  return pbkdf2(materialOf(key).k, salt, { hash, iterations: count(params, "iterations"), length: length / 8 });
}

function checkJwk(jwk, key) {
  const { name } = key.algorithm;
  const isForSignatures = !isAes(name) && name !== "ECDH" && name !== "X25519";
  const { use, ext = true, key_ops = key.usages, alg } = jwk;
  const names = [undefined, jwaName(key.algorithm), name === "Ed25519" ? "EdDSA" : undefined];
  const isCompatible =
    (names.includes(alg) || !(isForSignatures || isAes(name))) &&
    (use === undefined || key.usages.length === 0 || use === (isForSignatures ? "sig" : "enc")) &&
    (ext || !key.extractable) &&
    key.usages.every((usage) => key_ops.includes(usage));
  if (!isCompatible) throw new DOMException("The JWK is not meant for this algorithm or these usages", "DataError");
}

function importKey(format, data, params, extractable, usages) {
  const algorithm = keyAlgorithm(params);
  if (algorithm.name === "HMAC" && params.length !== undefined) algorithm.length = count(params, "length");
  if (isKdf(algorithm.name)) {
    if (format !== "raw") throw unsupported(`The format ${format} for such a key`);
    if (extractable) throw new DOMException(`${algorithm.name} keys are not extractable`, "SyntaxError");
  }
  const material = readKey(kindOf(algorithm), format, format === "jwk" ? data : bytesOf(data));
  const key = makeKey(algorithm, material, extractable, usages);
  if (format === "jwk") checkJwk(data, key);
  return key;
}

function exportKey(format, key) {
  if (!(key instanceof CryptoKey)) throw new TypeError("the key is not a CryptoKey");
  if (!key.extractable) throw new DOMException("key is not extractable", "InvalidAccessError");
  const { algorithm } = key;
  const exported = writeKey(kindOf(algorithm), format, materialOf(key));
  if (format !== "jwk") return exported.buffer;
  const alg = algorithm.namedCurve || algorithm.name === "X25519" ? {} : { alg: jwaName(algorithm) };
  return { key_ops: [...key.usages], ext: true, ...exported, ...alg };
}

function parseJwk(bytes) {
  try {
    return JSON.parse(decode(bytes));
  } catch {
    // Replace the parser's error, whose message would quote the key.
    throw new DOMException("The unwrapped key is not JSON", "DataError");
  }
}

export class SubtleCrypto {
  async digest(algorithm, data) {
    const name = known(algorithm, [...HASHES, "MD5"]);
    return digest(name, bytesOf(data)).buffer;
  }

  async sign(algorithm, key, data) {
    return sign(signatureName(algorithm, key, "sign"), kindOf(key.algorithm), materialOf(key), bytesOf(data)).buffer;
  }

  async verify(algorithm, key, signature, data) {
    const name = signatureName(algorithm, key, "verify");
    return verify(name, kindOf(key.algorithm), materialOf(key), bytesOf(data), signature);
  }

  async encrypt(algorithm, key, data) {
    return cipher("crypto.encrypt", "encrypt", algorithm, key, data).buffer;
  }

  async decrypt(algorithm, key, data) {
    return cipher("crypto.decrypt", "decrypt", algorithm, key, data).buffer;
  }

  /** @param {number | null} length */
  async deriveBits(algorithm, key, length = null) {
    return derive("deriveBits", algorithm, key, length === null ? null : length >>> 0).buffer;
  }

  async deriveKey(algorithm, key, derived, extractable, usages) {
    const bytes = derive("deriveKey", algorithm, key, secretLength(known(derived), derived));
    return importKey("raw", bytes, derived, extractable, usages);
  }

  async importKey(format, data, algorithm, extractable, usages) {
    return importKey(format, data, algorithm, extractable, usages);
  }

  async exportKey(format, key) {
    return exportKey(format, key);
  }

  async wrapKey(format, key, wrappingKey, algorithm) {
    let data = exportKey(format, key);
    if (format === "jwk") {
      const json = JSON.stringify(data);
      // AES-KW takes only multiples of 8 bytes, and JSON may end in spaces.
      data = encode(known(algorithm) === "AES-KW" ? json.padEnd(Math.ceil(json.length / 8) * 8) : json);
    }
    return cipher("crypto.encrypt", "wrapKey", algorithm, wrappingKey, data).buffer;
  }

  async unwrapKey(format, wrapped, unwrappingKey, algorithm, unwrappedAlgorithm, extractable, usages) {
    const data = cipher("crypto.decrypt", "unwrapKey", algorithm, unwrappingKey, wrapped);
    return importKey(format, format === "jwk" ? parseJwk(data) : data, unwrappedAlgorithm, extractable, usages);
  }

  async generateKey(params, extractable, usages) {
    const algorithm = keyAlgorithm(params);
    const kind = kindOf(algorithm);
    if (kind === KINDS.RSA)
      throw new DOMException(
        "Generating RSA keys is not supported: import a key from a secret, or use ECDSA or Ed25519",
        "NotSupportedError",
      );
    if (isKdf(algorithm.name)) throw unsupported(`Generating keys for ${algorithm.name}`);
    const validUsages = checkedUsages(algorithm.name, "pair", usages);
    if (kind === SECRET) {
      const length = secretLength(algorithm.name, params) ?? 0;
      const k = firstBits(randomBytes(Math.ceil(length / 8)), length);
      return makeKey({ ...algorithm, length }, { k }, extractable, validUsages);
    }
    const pair = kind.pairOf(randomBytes(kind.size));
    const usagesOf = (isPublic) => validUsages.filter((usage) => (usage === "verify") === isPublic);
    return {
      publicKey: makeKey(algorithm, publicPart(kind, pair), true, usagesOf(true)),
      privateKey: makeKey(algorithm, pair, extractable, usagesOf(false)),
    };
  }

  /** Not in the standard, but in Cloudflare Workers. */
  timingSafeEqual(left, right) {
    if (bytesOf(left).length !== bytesOf(right).length)
      throw new TypeError("Input buffers must have the same byte length");
    return isEqual(bytesOf(left), bytesOf(right));
  }
}

tag(SubtleCrypto);
