// The node's cryptographic operations, for `crypto.subtle` and `node:crypto`.
import { host, system } from "orama:native";
import { bytesOf } from "../bytes.js";
import { failureOfCall } from "../platform.js";
import { webCall } from "../web-call.js";
import { writeKey } from "./keys.js";

/** Encodes bytes for the options of an operation. */
export const base64 = (source) => bytesOf(source).toBase64();

export function randomBytes(length) {
  const bytes = new Uint8Array(length);
  system.fill(bytes);
  return bytes;
}

export const digest = (hash, data) => webCall("crypto.digest", hash, "", data);

/** `length` is in bytes. */
export const hkdf = (hash, key, salt, info, length) =>
  webCall("crypto.hkdf", { hash, salt: base64(salt), info: base64(info), length }, key);

/** `name` is a JSON Web Signature algorithm, such as "ES256". */
export function sign(name, kind, material, data) {
  const key = material.k ?? writeKey(kind, "pkcs8", material);
  if (!/^[EP]S/.test(name)) return webCall("crypto.sign", name, key, data);
  // These signatures are random, so they need a host function that top-level code cannot call.
  const signature = host.crypto_sign(name, key, data);
  if (!signature) throw new DOMException(failureOfCall().message, "OperationError");
  return signature;
}

export const verify = (name, kind, material, data, signature) =>
  webCall("crypto.verify", [name, base64(signature)], material.k ?? kind.writePublic(material), data)[0] === 1;

/** Compares in constant time. */
export const isEqual = (left, right) => webCall("crypto.equal", undefined, left, right)[0] === 1;
