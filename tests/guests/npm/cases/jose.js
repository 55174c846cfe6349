// jose: JWTs with generated ES256 and Ed25519 keys, an imported RS256 key, and encryption
import * as jose from "jose";

async function roundTrip(alg) {
  const { publicKey, privateKey } = await jose.generateKeyPair(alg);
  const jwt = await new jose.SignJWT({ role: "admin" })
    .setProtectedHeader({ alg })
    .setExpirationTime("2h")
    .sign(privateKey);
  const keys = jose.createLocalJWKSet({ keys: [await jose.exportJWK(publicKey)] });
  return (await jose.jwtVerify(jwt, keys)).payload.role;
}

export default {
  async fetch(_request, env) {
    const rsaKey = await jose.importPKCS8(env.RSA_KEY, "RS256");
    const signed = await new jose.SignJWT({ a: 1 }).setProtectedHeader({ alg: "RS256" }).sign(rsaKey);
    const secret = new Uint8Array(32).fill(7);
    const jwe = await new jose.EncryptJWT({ a: 1 })
      .setProtectedHeader({ alg: "dir", enc: "A128CBC-HS256" })
      .encrypt(secret);
    return Response.json([
      await roundTrip("ES256"),
      await roundTrip("Ed25519"),
      signed,
      await jose.jwtDecrypt(jwe, secret),
    ]);
  },
};
