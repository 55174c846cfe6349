// Cryptography and Intl at the top level, beyond their limits, and with options that they lack.
import { pbkdf2Sync, scryptSync } from "node:crypto";

const { subtle } = crypto;
const bytes = (length) => new Uint8Array(length);
const hex = (buffer) => new Uint8Array(buffer).toHex();

const hmac = await subtle.importKey("raw", bytes(1), { name: "HMAC", hash: "SHA-1" }, false, ["sign"]);
const password = await subtle.importKey("raw", new TextEncoder().encode("password"), "PBKDF2", false, ["deriveBits"]);
const signature = hex(await subtle.sign("HMAC", hmac, bytes(0)));
const euros = new Intl.NumberFormat("de", { style: "currency", currency: "EUR" });
const epoch = new Date(0).toLocaleString();

const pbkdf2 = (iterations) =>
  subtle.deriveBits({ name: "PBKDF2", hash: "SHA-1", salt: bytes(4), iterations }, password, 8);
const generate = (algorithm) => subtle.generateKey(algorithm, false, ["sign"]);

const cases = {
  topLevel: () => [signature, euros.format(1234.5), epoch].join(" | "),
  timingSafeEqual: () => [hmac, password].map((key) => subtle.timingSafeEqual(bytes(1), Uint8Array.of(key === hmac))),
  rounds: () => pbkdf2(2 ** 31),
  nodeRounds: () => pbkdf2Sync(bytes(1), bytes(1), 2 ** 31 - 1, 32, "sha256"),
  memory: () => scryptSync(bytes(1), bytes(1), 32, { N: 2 ** 30 }),
  md5: () => subtle.digest("MD5", bytes(1)),
  oaep: () => generate({ name: "RSA-OAEP", hash: "SHA-256" }),
  rsa: () => generate({ name: "RSA-PSS", hash: "SHA-256", modulusLength: 2048 }),
  p521: () => generate({ name: "ECDSA", namedCurve: "P-521" }),
  unit: () => (1).toLocaleString("en", { style: "unit", unit: "byte" }),
  calendar: () => new Date(0).toLocaleString("en-u-ca-hebrew"),
  digits: () => (1).toLocaleString("en", { numberingSystem: "none" }),
  collation: () => "a".localeCompare("b", "en", { collation: "phonebk" }),
  longText: () => "a".repeat(70_000).localeCompare("b"),
  longNumber: () => (10n ** 3000n).toLocaleString(),
};

export default async function (name) {
  try {
    return { result: `${await cases[name]()}` };
  } catch (error) {
    return { result: `${error.name}: ${error.message}` };
  }
}
