// bcryptjs with the node's native bcrypt. The package still handles unusual arguments, so its errors stay the same.
import { timingSafeEqual } from "node:crypto";
import { bcrypt } from "node:internal/password-hash";
import original from "bcryptjs";

export * from "bcryptjs";

const SALT = /^(\$2[aby]\$(\d\d)\$)([./A-Za-z0-9]{22})/;

/** @param {string} password @param {any} saltOrRounds */
export function hashSync(password, saltOrRounds = 10) {
  const salt = typeof saltOrRounds === "number" ? original.genSaltSync(saltOrRounds) : saltOrRounds;
  const [, head, cost, digits] = SALT.exec(salt) ?? [];
  // The package encodes lone surrogates in its own way.
  if (!head || typeof password !== "string" || !password.isWellFormed()) return original.hashSync(password, salt);
  const bytes = new Uint8Array(original.decodeBase64(digits, 16));
  return head + original.encodeBase64(bytes, 16) + original.encodeBase64(bcrypt(password, Number(cost), bytes), 23);
}

export function compareSync(password, hash) {
  if (typeof password !== "string" || typeof hash !== "string" || hash.length !== 60) {
    return original.compareSync(password, hash);
  }
  const [actual, expected] = [hashSync(password, hash.slice(0, 29)), hash].map((text) => Buffer.from(text));
  return actual.length === expected.length && timingSafeEqual(actual, expected);
}

/** Makes the variant of a function that returns a promise or takes a callback. */
const later = (compute, fallback) => (password, other, callback) => {
  if (typeof password !== "string" || other === undefined) return fallback(password, other, callback);
  const result = Promise.resolve().then(() => compute(password, other));
  if (!callback) return result;
  result.then((value) => callback(null, value), callback);
};

export const hash = later(hashSync, original.hash);
export const compare = later(compareSync, original.compare);

export default { ...original, compare, compareSync, hash, hashSync };
