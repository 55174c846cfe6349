// The scrypt of @noble/hashes, computed by the node. Older versions of better-auth hash passwords with it.
import * as native from "node:internal/password-hash";

export const scrypt = (password, salt, { N, r, p, dkLen = 32 }) =>
  native.scrypt(password, salt, { N, r, p, length: dkLen });
export const scryptAsync = async (password, salt, options) => scrypt(password, salt, options);
