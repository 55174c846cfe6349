// `crypto`. Keys and signatures in the inputs are Node's.
import { TEXTS, hex, outcome, twenty } from "./inputs.js";

export * from "./encryption.js";

const { subtle } = crypto;
const HASHES = ["SHA-1", "SHA-256", "SHA-384", "SHA-512"];
const encode = (text) => new TextEncoder().encode(text);
const list = (buffer) => [...new Uint8Array(buffer)];

export const digests = {
  inputs: TEXTS,
  run: (text) =>
    Promise.all([...HASHES, "MD4"].map((hash) => outcome(async () => hex(await subtle.digest(hash, encode(text)))))),
};

export const hmacs = {
  inputs: twenty((n) => n),
  async run(n) {
    const key = await subtle.importKey(
      "raw",
      encode(`key ${TEXTS[19 - n]}`),
      { name: "HMAC", hash: HASHES[n % 4] },
      n % 2 === 0,
      n % 5 ? ["sign", "verify"] : ["sign"],
    );
    const signature = await subtle.sign("HMAC", key, encode(TEXTS[n]));
    const verified = [TEXTS[n], "other"].map((text) =>
      outcome(() => subtle.verify("hmac", key, signature, encode(text))),
    );
    return [
      hex(signature),
      await Promise.all(verified),
      key.type,
      key.algorithm.length,
      await subtle.exportKey("jwk", key).then(
        ({ k }) => k,
        () => "refused",
      ),
    ];
  },
};

const RSA = { modulusLength: 2048, publicExponent: new Uint8Array([1, 0, 1]) };
const ALGORITHMS = [
  { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" },
  { name: "ECDSA", namedCurve: "P-384", hash: "SHA-384" },
  { name: "Ed25519" },
  { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" },
  { name: "RSA-PSS", hash: "SHA-512", saltLength: 64 },
];

export const keyPairs = {
  async inputs() {
    const pairs = await Promise.all(
      ALGORITHMS.map((algorithm) => subtle.generateKey({ ...RSA, ...algorithm }, true, ["sign", "verify"])),
    );
    return Promise.all(
      twenty(async (n) => {
        const [algorithm, { privateKey, publicKey }] = [ALGORITHMS[n % 5], pairs[n % 5]];
        const exported = async (format, key) =>
          n % 2 ? ["jwk", await subtle.exportKey("jwk", key)] : [format, list(await subtle.exportKey(format, key))];
        const signature = list(await subtle.sign(algorithm, privateKey, encode(TEXTS[n])));
        return {
          algorithm,
          text: TEXTS[n],
          signature,
          keys: [await exported("pkcs8", privateKey), await exported("spki", publicKey)],
        };
      }),
    );
  },
  async run({ algorithm, text, signature, keys }) {
    const imported = ([format, data], usage) =>
      subtle.importKey(format, format === "jwk" ? data : new Uint8Array(data), algorithm, true, [usage]);
    const [privateKey, publicKey] = [await imported(keys[0], "sign"), await imported(keys[1], "verify")];
    const own = await subtle.sign(algorithm, privateKey, encode(text));
    const verified = [
      [own, text],
      [signature, text],
      [signature, "other"],
    ].map(([given, text]) => subtle.verify(algorithm, publicKey, new Uint8Array(given), encode(text)));
    const { alg, ...jwk } = await subtle.exportKey("jwk", privateKey);
    const isDeterministic = ["Ed25519", "RSASSA-PKCS1-v1_5"].includes(algorithm.name);
    const formats = [
      hex(await subtle.exportKey("pkcs8", privateKey)),
      hex(await subtle.exportKey("spki", publicKey)),
      Object.entries(jwk).sort(),
    ];
    return [
      await Promise.all(verified),
      isDeterministic && hex(own),
      formats,
      publicKey.algorithm.modulusLength,
      await outcome(() => imported(["spki", [48, 3, 1]], "verify")),
    ];
  },
};

export const randomValues = {
  inputs: twenty((n) => n),
  async run(n) {
    const algorithm = [...ALGORITHMS.slice(0, 3), { name: "HMAC", hash: "SHA-384" }][n % 4];
    const made = await subtle.generateKey(algorithm, false, ["sign", "verify"]);
    const data = crypto.getRandomValues(new Uint32Array(8 + n));
    const signature = await subtle.sign(algorithm, made.privateKey ?? made, data);
    const isUuid = /^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/.test(crypto.randomUUID());
    const refused = [new Float32Array(1), new Uint8Array(65537)].map((array) =>
      outcome(() => crypto.getRandomValues(array)),
    );
    return [
      await subtle.verify(algorithm, made.publicKey ?? made, signature, data),
      signature.byteLength,
      data.some(Boolean),
      isUuid,
      await Promise.all(refused),
    ];
  },
};
