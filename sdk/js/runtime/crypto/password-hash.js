// PBKDF2, scrypt and bcrypt. The node computes them in its queue for passwords, so they do not work at the top level.
import { host } from "orama:native";
import { decode } from "../bytes.js";

/** @typedef {string | Uint8Array} Input Bytes, or a string that stands for its UTF-8. */

function derive(options, password, salt) {
  const result = host.derive_from_password(JSON.stringify(options), password, salt);
  if (result?.[0] === 0) return result.slice(1);
  throw new DOMException(result ? decode(result.subarray(1)) : "out of memory", "OperationError");
}

/**
 * @param {Input} password
 * @param {Input} salt
 * @param {{ hash: string, iterations: number, length: number }} parameters such as "SHA-256", and a length in bytes
 */
export const pbkdf2 = (password, salt, { hash, iterations, length }) =>
  derive({ pbkdf2: { hash, iterations, length } }, password, salt);

/**
 * @param {Input} password
 * @param {Input} salt
 * @param {{ N: number, r: number, p: number, length: number }} parameters with a length in bytes
 */
export const scrypt = (password, salt, { N, r, p, length }) =>
  derive({ scrypt: { n: N, r, p, length } }, password, salt);

/**
 * Returns bcrypt's 24 bytes, of which a `$2b$` string has the first 23.
 * @param {Input} password without a terminating zero; only its first 72 bytes count
 * @param {number} cost
 * @param {Uint8Array} salt 16 bytes
 */
export const bcrypt = (password, cost, salt) => derive({ bcrypt: { cost } }, password, salt);
