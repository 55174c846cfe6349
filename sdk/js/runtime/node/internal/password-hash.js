// The native password hashes, for the CLI's shims of bcryptjs and @noble/hashes. Not a public module.
export { bcrypt, scrypt } from "../../crypto/password-hash.js";
