// Signs in with tokens of a real OIDC provider, and with a real wallet library.
import { equal } from "node:assert/strict";
import { execFile } from "node:child_process";
import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { promisify } from "node:util";
import { ORAMA, orama, requirePackage } from "./harness.mjs";

writeFileSync("function.yaml", "name: who");
writeFileSync(
  "function.js",
  'import { caller } from "orama"; export default { fetch: () => new Response(caller().subject) };',
);
orama(".", "function", "deploy");
orama(".", "auth", "wallets", "on", "--domain", "shop.example");
const invoke = (token) =>
  fetch(`${ORAMA}/v1/invoke/shop/who`, { method: "POST", headers: { authorization: `Bearer ${token}` } });

const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
const issuer = `http://127.0.0.1:${server.address().port}`;
const client = { client_id: "app", client_secret: "secret" };
const keys = [
  ["rsa", { modulusLength: 2048 }],
  ["ec", { namedCurve: "P-256" }],
  ["ec", { namedCurve: "P-384" }],
  ["ed25519"],
];
const { Provider } = requirePackage("oidc-provider");
const provider = new Provider(issuer, {
  clients: [
    {
      ...client,
      grant_types: ["client_credentials"],
      response_types: [],
      token_endpoint_auth_method: "client_secret_post",
    },
  ],
  jwks: { keys: keys.map((key) => generateKeyPairSync(...key).privateKey.export({ format: "jwk" })) },
  features: {
    clientCredentials: { enabled: true },
    resourceIndicators: {
      getResourceServerInfo: (_, resource) => ({
        scope: "",
        audience: "shop",
        accessTokenFormat: "jwt",
        jwt: { sign: { alg: resource.slice("urn:".length) } },
      }),
    },
  },
});
server.on("request", provider.callback());
// The node reads the provider's keys meanwhile, so this must not block.
await promisify(execFile)(process.argv[2], ["auth", "issuers", "add", "login", issuer, "--audience", "shop"]);
for (const alg of ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "EdDSA"]) {
  const body = new URLSearchParams({ ...client, grant_type: "client_credentials", resource: `urn:${alg}` });
  const { access_token } = await (await fetch(`${issuer}/token`, { method: "POST", body })).json();
  const [header, claims, signature] = access_token.split(".");
  equal(JSON.parse(Buffer.from(header, "base64url")).alg, alg);
  equal(await (await invoke(access_token)).text(), "login|app");
  const changed = Buffer.from(`${Buffer.from(claims, "base64url")} `).toString("base64url");
  equal((await invoke([header, changed, signature].join("."))).status, 401);
}
server.close().closeAllConnections();

const { generatePrivateKey, privateKeyToAccount } = requirePackage("viem/accounts");
const { createSiweMessage, parseSiweMessage } = requirePackage("viem/siwe");
const account = privateKeyToAccount(generatePrivateKey());
const post = async (path, body) =>
  (
    await fetch(`${ORAMA}/v1/auth/${path}`, { method: "POST", body: JSON.stringify({ ...body, namespace: "shop" }) })
  ).json();
for (const compose of [
  String,
  (text) => createSiweMessage({ ...parseSiweMessage(text), statement: "Our own words" }),
]) {
  const message = compose((await post("challenge", { wallet: account.address })).message);
  const { access_token } = await post("verify", { message, signature: await account.signMessage({ message }) });
  equal(await (await invoke(access_token)).text(), account.address.toLowerCase());
}
