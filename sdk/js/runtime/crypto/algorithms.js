// The algorithms of `crypto.subtle`: their parameters, and the keys and usages that they allow.
import { CryptoKey, KINDS, SECRET, modulusLength, typeOf, unsupported } from "./keys.js";

/** @typedef {{ name: string, namedCurve?: string, hash?: { name: string }, length?: number }} KeyAlgorithm */

export const HASHES = ["SHA-1", "SHA-256", "SHA-384", "SHA-512"];
const USAGES = ["encrypt", "decrypt", "sign", "verify", "deriveKey", "deriveBits", "wrapKey", "unwrapKey"];

const SIGN = ["sign", "verify"];
const WRAP = ["wrapKey", "unwrapKey"];
const ENCRYPT = ["encrypt", "decrypt", ...WRAP];
const DERIVE = ["deriveKey", "deriveBits"];

/** The usages of each algorithm. A public key has only "verify", and a private key the others. */
const ALGORITHMS = {
  HMAC: SIGN,
  ECDSA: SIGN,
  Ed25519: SIGN,
  "RSASSA-PKCS1-v1_5": SIGN,
  "RSA-PSS": SIGN,
  "AES-GCM": ENCRYPT,
  "AES-CBC": ENCRYPT,
  "AES-CTR": ENCRYPT,
  "AES-KW": WRAP,
  PBKDF2: DERIVE,
  HKDF: DERIVE,
  ECDH: DERIVE,
  X25519: DERIVE,
};
const NAMES = Object.keys(ALGORITHMS);
const JWA_PREFIXES = { HMAC: "HS", ECDSA: "ES", "RSASSA-PKCS1-v1_5": "RS", "RSA-PSS": "PS" };

export const isAes = (name) => name.startsWith("AES");
/** Whether the keys are passwords or other raw input, which can be neither generated nor exported. */
export const isKdf = (name) => name === "PBKDF2" || name === "HKDF";

export function required(parameters, name) {
  if (parameters?.[name] === undefined) throw new TypeError(`the algorithm's ${name} is missing`);
  return parameters[name];
}

/** A required member that is an unsigned integer. */
export function count(parameters, name, max = 2 ** 32 - 1) {
  const value = Math.trunc(Number(required(parameters, name)));
  if (!(value >= 0 && value <= max)) throw new TypeError(`the algorithm's ${name} must be from 0 to ${max}`);
  return value;
}

/** The registered spelling of an algorithm's name. */
export function known(algorithm, names = NAMES) {
  const input = `${typeof algorithm === "string" ? algorithm : required(algorithm, "name")}`;
  const name = names.includes(input) ? input : names.find((name) => name.toUpperCase() === input.toUpperCase());
  if (!name && /^RSA-OAEP$/i.test(input))
    throw new DOMException(
      "RSA-OAEP is not supported: use ECDH with AES-GCM, or a Rust or Go function",
      "NotSupportedError",
    );
  if (!name) throw unsupported(`The algorithm ${input}`);
  return name;
}

export const hashOf = (parameters) => known(required(parameters, "hash"), HASHES);
export const hashBits = (parameters) => Number(hashOf(parameters).slice(4));

/**
 * The `algorithm` property of a key that is generated or imported with these parameters, without its length.
 * @returns {KeyAlgorithm}
 */
export function keyAlgorithm(params) {
  const name = known(params);
  if (name.startsWith("EC"))
    return { name, namedCurve: known(`${required(params, "namedCurve")}`, ["P-256", "P-384"]) };
  return name in JWA_PREFIXES ? { name, hash: { name: hashOf(params) } } : { name };
}

/** @param {KeyAlgorithm} algorithm */
export const kindOf = ({ name, namedCurve }) => KINDS[namedCurve ?? (name.startsWith("RSA") ? "RSA" : name)] ?? SECRET;

/**
 * The name in JSON Web Algorithms, which the host also uses for signatures.
 * @param {KeyAlgorithm} algorithm
 */
export function jwaName(algorithm) {
  const { name, namedCurve, length } = algorithm;
  if (name in JWA_PREFIXES) return JWA_PREFIXES[name] + (namedCurve?.slice(2) ?? hashBits(algorithm));
  return isAes(name) ? `A${length}${name.slice(4)}` : name;
}

/** The length in bits of a secret key that is generated or derived with these parameters. */
export function secretLength(name, params) {
  if (isKdf(name)) return null;
  if (name !== "HMAC" && !isAes(name)) throw unsupported(`Deriving a key for ${name}`);
  const isDefault = name === "HMAC" && params.length === undefined;
  const length = isDefault ? (hashBits(params) > 256 ? 1024 : 512) : count(params, "length");
  if (isAes(name) ? [128, 192, 256].includes(length) : length > 0) return length;
  throw new DOMException(`A key for ${name} cannot have ${length} bits`, "OperationError");
}

/** Validates and deduplicates the usages of a new key, or of a key pair if `type` is "pair". */
export function checkedUsages(name, type, requested) {
  const usages = [...new Set(requested)];
  if (!requested || usages.some((usage) => !USAGES.includes(usage))) throw new TypeError("invalid key usages");
  const otherType = { public: "private", private: "public" }[type];
  const isAllowed = (usage) =>
    ALGORITHMS[name].includes(usage) && otherType !== (usage === "verify" ? "public" : "private");
  if (usages.every(isAllowed) && (usages.length > 0 || type === "public")) return usages;
  throw new DOMException(`Unsupported key usage for ${name}`, "SyntaxError");
}

/** @param {KeyAlgorithm} algorithm */
export function makeKey(algorithm, material, extractable, usages) {
  const { name } = algorithm;
  const checked = checkedUsages(name, typeOf(material), usages);
  let size = {};
  if (material.n) size = { modulusLength: modulusLength(material), publicExponent: material.e.slice() };
  else if (material.k && !isKdf(name)) {
    const bits = material.k.length * 8;
    const { length = bits } = algorithm;
    if (isAes(name) ? ![128, 192, 256].includes(bits) : !(length > 0 && length <= bits && length > bits - 8))
      throw new DOMException(`Invalid key length for ${name}`, "DataError");
    size = { length };
  }
  return new CryptoKey({ ...algorithm, ...size }, material, extractable, checked);
}

/** Checks that the algorithm has this usage and that the key allows it. Returns the algorithm's name. */
export function checkUse(params, key, usage) {
  const name = known(params);
  if (!ALGORITHMS[name].includes(usage)) throw unsupported(`${usage} with ${name}`);
  if (!(key instanceof CryptoKey)) throw new TypeError("the key is not a CryptoKey");
  if (name !== key.algorithm.name || !key.usages.includes(usage))
    throw new DOMException(`Unable to use this key to ${usage}`, "InvalidAccessError");
  return name;
}
