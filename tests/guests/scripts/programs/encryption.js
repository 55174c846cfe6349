// Encryption and key derivation in `crypto.subtle`.
import { TEXTS, hex, outcome, twenty } from "./inputs.js";

const { subtle } = crypto;
const HASHES = ["SHA-1", "SHA-256", "SHA-384", "SHA-512"];
const encode = (text) => new TextEncoder().encode(text);
const bytes = (length, seed) => Uint8Array.from({ length }, (_, at) => at * 7 + seed);
const sorted = (object) => Object.entries(object).sort();

export const ciphers = {
  inputs: twenty((n) => n),
  async run(n) {
    const tagLength = [128, 96, 32, 128, 100][n % 5];
    const algorithms = [
      { name: "AES-GCM", iv: bytes([12, 16, 32, 12][n % 4], n), additionalData: bytes(n % 3, 1), tagLength },
      { name: "aes-cbc", iv: bytes(n === 7 ? 15 : 16, n) },
      { name: "AES-CTR", counter: bytes(16, n).fill(255, 14), length: [64, 128, 8, 2, 0][n % 5] },
    ];
    const run = async (algorithm) => {
      const raw = bytes(n === 4 ? 20 : 16 + (n % 3) * 8, n);
      const key = await subtle.importKey("raw", raw, algorithm.name, true, ["encrypt", "decrypt"]);
      const encrypted = new Uint8Array(await subtle.encrypt(algorithm, key, encode(TEXTS[n])));
      return [
        hex(encrypted),
        hex(await subtle.decrypt(algorithm, key, encrypted)),
        await outcome(async () => hex(await subtle.decrypt(algorithm, key, encrypted.subarray(1)))),
        await outcome(() => subtle.wrapKey("raw", key, key, algorithm)),
        sorted(await subtle.exportKey("jwk", key)),
      ];
    };
    return Promise.all(algorithms.map((algorithm) => outcome(() => run(algorithm))));
  },
};

export const derivedKeys = {
  inputs: twenty((n) => n),
  async run(n) {
    const name = n % 2 ? "PBKDF2" : "HKDF";
    const algorithm = { name, hash: HASHES[(n >> 1) % 4], salt: bytes(n, 3), info: bytes(n % 4, 9), iterations: n };
    const imported = (extractable, usages) => subtle.importKey("raw", encode(TEXTS[n]), name, extractable, usages);
    const base = await imported(false, ["deriveBits", "deriveKey"]);
    const hmac = { name: "HMAC", hash: HASHES[n % 4] };
    const key = await subtle.deriveKey(algorithm, base, hmac, true, ["sign"]);
    const wrap = n % 3 ? { name: "AES-KW" } : { name: "AES-GCM", iv: bytes(12, n) };
    const wrapper = await subtle.deriveKey(algorithm, base, { ...wrap, length: 256 }, false, ["wrapKey", "unwrapKey"]);
    const format = n % 3 ? "raw" : "jwk";
    const wrapped = await subtle.wrapKey(format, key, wrapper, wrap);
    const unwrapped = await subtle.unwrapKey(format, wrapped, wrapper, wrap, hmac, true, ["sign"]);
    return [
      hex(await subtle.deriveBits(algorithm, base, 8 + n * 40)),
      format === "raw" && hex(wrapped),
      hex(await subtle.exportKey("raw", unwrapped)),
      await outcome(() => subtle.deriveBits(algorithm, base, 12)),
      [wrapper.extractable, wrapper.algorithm.length],
      await outcome(() => imported(true, ["deriveBits"])),
      await outcome(() => imported(false, ["sign"])),
    ];
  },
};

const CURVES = [{ name: "ECDH", namedCurve: "P-256" }, { name: "X25519" }, { name: "ECDH", namedCurve: "P-384" }];

export const sharedSecrets = {
  inputs: () =>
    Promise.all(
      twenty(async (n) => {
        const algorithm = CURVES[n < 3 ? n : 1];
        const pair = () => subtle.generateKey(algorithm, true, ["deriveBits"]);
        const exported = async (format, key) => {
          const data = await subtle.exportKey(format, key);
          return [format, format === "jwk" ? data : [...new Uint8Array(data)]];
        };
        const own = await exported(n % 2 ? "jwk" : "pkcs8", (await pair()).privateKey);
        return { algorithm, own, other: await exported(["raw", "spki", "jwk"][n % 3], (await pair()).publicKey), n };
      }),
    ),
  async run({ algorithm, own, other, n }) {
    const imported = ([format, data], usages) =>
      subtle.importKey(format, format === "jwk" ? data : new Uint8Array(data), algorithm, true, usages);
    const [privateKey, publicKey] = [await imported(own, ["deriveBits"]), await imported(other, [])];
    const agree = async (one, two, length) => hex(await subtle.deriveBits({ ...algorithm, public: two }, one, length));
    const made = await subtle.generateKey(algorithm, false, ["deriveBits"]);
    return [
      await outcome(() => agree(privateKey, publicKey, n % 4 ? n * 16 : null)),
      (await agree(made.privateKey, made.publicKey, 128)).length,
      hex(await subtle.exportKey("pkcs8", privateKey)),
      hex(await subtle.exportKey("spki", publicKey)),
      await outcome(() => agree(privateKey, privateKey, 128)),
      await outcome(() => imported(["raw", bytes(65, 4)], [])),
      own[0] === "pkcs8" && (await outcome(() => imported(own, ["sign"]))),
    ];
  },
};
