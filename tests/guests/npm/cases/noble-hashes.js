// @noble/hashes: SHA-3, BLAKE3 and scrypt
import { blake3 } from "@noble/hashes/blake3.js";
import { scryptAsync } from "@noble/hashes/scrypt.js";
import { sha3_256 } from "@noble/hashes/sha3.js";
import { bytesToHex, utf8ToBytes } from "@noble/hashes/utils.js";

export default {
  async fetch() {
    const key = await scryptAsync("password", "salt", { N: 256, r: 8, p: 1, dkLen: 32 });
    return Response.json([sha3_256(utf8ToBytes("abc")), blake3(utf8ToBytes("abc")), key].map(bytesToHex));
  },
};
