// `node:crypto`. Node runs `inputs()`, and the default export must then return the same there and on Orama.
import crypto, { createHash, createHmac } from "node:crypto";
import { promisify } from "node:util";

const TEXT = "Grüße, 世界 😀 and some more than a block";
const KEYS = [
  ["rsa", { modulusLength: 2048 }, "pkcs1", "sha256"],
  ["ec", { namedCurve: "P-256" }, "sec1", "sha256"],
  ["ed25519", {}, "pkcs8", null],
];

export const inputs = () =>
  KEYS.map(([kind, options, type, hash]) => {
    const { privateKey } = crypto.generateKeyPairSync(kind, options);
    const signature = crypto.sign(hash, Buffer.from(TEXT), privateKey).toString("hex");
    return { pem: privateKey.export({ type, format: "pem" }), hash, signature };
  });

function throws(work) {
  try {
    work();
    return false;
  } catch {
    return true;
  }
}

function signatures({ pem, hash, signature }) {
  const [key, data] = [crypto.createPrivateKey(pem), Buffer.from(TEXT)];
  const open = crypto.createPublicKey(key).export({ type: "spki", format: "pem" });
  const given = [crypto.sign(hash, data, key), Buffer.from(signature, "hex"), Buffer.from(signature, "hex").reverse()];
  return [
    [open, key.asymmetricKeyType, key.asymmetricKeyDetails.namedCurve, key.export({ type: "pkcs8", format: "pem" })],
    given.map((signature) => crypto.verify(hash, data, open, signature)),
    hash && crypto.createVerify("RSA-SHA256").update(TEXT).verify(open, signature, "hex"),
    throws(() => crypto.createPrivateKey(open)),
  ];
}

function ciphers(name) {
  const [key, iv] = [Buffer.alloc(name.slice(4, 7) / 8, 1), Buffer.alloc(16, 2)];
  const isGcm = name.endsWith("gcm");
  const cipher = crypto.createCipheriv(name, key, iv);
  if (isGcm) cipher.setAAD(Buffer.from("header"));
  const pieces = [cipher.update("<", "utf8", "base64"), cipher.update(TEXT, "utf8", "base64"), cipher.final("base64")];
  const decrypt = (bytes) => {
    const decipher = crypto.createDecipheriv(name, crypto.createSecretKey(key), iv);
    if (isGcm) decipher.setAAD(Buffer.from("header")).setAuthTag(cipher.getAuthTag());
    return (
      Array.from(bytes, (byte) => decipher.update(Buffer.of(byte), undefined, "utf8")).join("") + decipher.final("utf8")
    );
  };
  const encrypted = Buffer.from(pieces.join(""), "base64");
  return [pieces, decrypt(encrypted), throws(() => decrypt(encrypted.subarray(1)))];
}

export default async (keys) => [
  ["md5", "sha1", "SHA256", "sha-512"].map((name) =>
    createHash(name).update(TEXT).update("ff", "hex").digest("base64"),
  ),
  createHmac("sha384", crypto.createSecretKey("key")).update(TEXT).digest().toString("hex"),
  crypto.hash("sha256", TEXT),
  crypto.pbkdf2Sync(TEXT, "salt", 100, 40, "sha512").toString("hex"),
  (await promisify(crypto.scrypt)(TEXT, "salt", 32, { N: 1024, r: 2, p: 2 })).toString("hex"),
  Buffer.from(crypto.hkdfSync("sha256", TEXT, "salt", "info", 42)).toString("hex"),
  [
    crypto.randomBytes(70_000).length,
    crypto.randomInt(5, 6),
    crypto.randomFillSync(Buffer.alloc(4), 2, 2).readUInt16BE(),
  ],
  [crypto.timingSafeEqual(Buffer.of(1), Buffer.of(2)), throws(() => crypto.timingSafeEqual(Buffer.of(1), Buffer.of()))],
  ["aes-128-cbc", "aes-192-ctr", "aes-256-gcm"].map(ciphers),
  keys.map(signatures),
  throws(() => crypto.createPrivateKey("a secret for HMAC")),
];
