// @ts-check
// A Solana wallet that lasts as long as the page. A real app asks the user's wallet to sign.
const BASE58 = "123456789ABCDEFGHJKLMNPQRSTUVWXYZabcdefghijkmnopqrstuvwxyz";

/** @param {Uint8Array} bytes */
function base58(bytes) {
  let text = "";
  for (let rest = bytes.reduce((sum, byte) => sum * 256n + BigInt(byte), 0n); rest > 0n; rest /= 58n) {
    text = BASE58[Number(rest % 58n)] + text;
  }
  return "1".repeat(bytes.findIndex(Boolean)) + text;
}

const keys = /** @type {CryptoKeyPair} */ (await crypto.subtle.generateKey("Ed25519", false, ["sign"]));
export const address = base58(new Uint8Array(await crypto.subtle.exportKey("raw", keys.publicKey)));

/** @param {string} step @param {object} body */
async function post(step, body) {
  const response = await fetch(`/v1/auth/${step}`, { method: "POST", body: JSON.stringify(body) });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

/** @returns {Promise<string>} an access token */
export async function signIn() {
  const { message } = await post("challenge", { wallet: address });
  const signed = await crypto.subtle.sign("Ed25519", keys.privateKey, new TextEncoder().encode(message));
  const signature = btoa(String.fromCharCode(...new Uint8Array(signed)));
  return (await post("verify", { message, signature })).access_token;
}
