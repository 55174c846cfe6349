// Sign-in with Google and GitHub: the OAuth 2.0 authorization code flow with PKCE.
//
// The browser keeps the PKCE verifier while it visits the provider. `state` is derived from the verifier, so only the
// browser that started a sign-in can finish it, and the server stores nothing in between.
import { env, secret } from "orama";
import { type Identity, userOfIdentity } from "./identities.ts";
import { hashed, type Input, randomToken, reject, sha256 } from "./security.ts";
import { startSession } from "./sessions.ts";

type Provider = {
  authorizeUrl: string;
  tokenUrl: string;
  scope: string;
  identify(accessToken: string): Promise<Identity>;
};

const PROVIDERS: Record<string, Provider> = {
  google: {
    authorizeUrl: "https://accounts.google.com/o/oauth2/v2/auth",
    tokenUrl: "https://oauth2.googleapis.com/token",
    scope: "openid email",
    async identify(accessToken) {
      const info = await get("https://openidconnect.googleapis.com/v1/userinfo", accessToken);
      const email = info.email_verified === true ? (info.email ?? "") : "";
      // Google hosts Gmail and Workspace (`hd`) mailboxes, and never gives a Gmail address to someone else.
      const managed = Boolean(info.hd);
      return { subject: info.sub ?? "", email, trusted: managed || email.endsWith("@gmail.com"), managed };
    },
  },
  github: {
    authorizeUrl: "https://github.com/login/oauth/authorize",
    tokenUrl: "https://github.com/login/oauth/access_token",
    scope: "user:email",
    async identify(accessToken) {
      const { id } = await get("https://api.github.com/user", accessToken);
      type Address = { email: string; primary: boolean; verified: boolean };
      const addresses: Address[] = await get("https://api.github.com/user/emails?per_page=100", accessToken);
      const email = addresses.find(({ primary, verified }) => primary && verified)?.email ?? "";
      return { subject: String(id ?? ""), email, trusted: false, managed: false };
    },
  },
};

/** For tests, OAUTH_MOCK_URL replaces the origin of every provider URL. */
const endpoint = (url: string) => url.replace(/^https:\/\/[^/]+/, (origin) => env("OAUTH_MOCK_URL") || origin);

async function get(url: string, accessToken: string) {
  const response = await fetch(endpoint(url), { headers: { Authorization: `Bearer ${accessToken}` } });
  if (!response.ok) throw new Error(`${url} returned ${response.status}`);
  return response.json();
}

/** Returns a provider, and the parameters that identify this app to it. */
function configured(name: string) {
  const client_id = Object.hasOwn(PROVIDERS, name) && env(`${name.toUpperCase()}_CLIENT_ID`);
  const redirect_uri = env("OAUTH_REDIRECT_URL");
  if (!client_id || !redirect_uri) reject(400, "this sign-in provider is not configured");
  return { provider: PROVIDERS[name], client: { client_id, redirect_uri } };
}

const stateOf = async (name: string, verifier: string) => `${name}.${await hashed(`state:${name}:${verifier}`)}`;

export async function startOAuth({ provider: name }: Input) {
  const { provider, client } = configured(name);
  const verifier = randomToken();
  const query = new URLSearchParams({
    ...client,
    response_type: "code",
    scope: provider.scope,
    state: await stateOf(name, verifier),
    code_challenge: (await sha256(verifier)).toBase64({ alphabet: "base64url", omitPadding: true }),
    code_challenge_method: "S256",
  });
  return { url: `${endpoint(provider.authorizeUrl)}?${query}`, verifier };
}

export async function finishOAuth({ code, state, verifier }: Input) {
  const [name] = state.split(".");
  // The length check rejects a state that an attacker has derived from a missing verifier.
  if (verifier.length !== 64 || state !== (await stateOf(name, verifier)))
    reject(400, "this sign-in was not started in this browser");
  const { provider, client } = configured(name);
  const secretName = `${name.toUpperCase()}_CLIENT_SECRET`;
  const client_secret = secret(secretName);
  if (!client_secret) throw new Error(`the secret ${secretName} is not set`);
  const response = await fetch(endpoint(provider.tokenUrl), {
    method: "POST",
    headers: { Accept: "application/json" },
    body: new URLSearchParams({
      ...client,
      client_secret,
      grant_type: "authorization_code",
      code,
      code_verifier: verifier,
    }),
  });
  // GitHub reports errors with the status 200.
  const { access_token, error } = await response.json();
  if (!access_token) {
    console.error(`${name} rejected a code:`, error);
    reject(400, "the provider rejected this sign-in; start again");
  }
  const identity = await provider.identify(access_token);
  if (!identity.subject) throw new Error(`${name} returned no user ID`);
  return startSession(await userOfIdentity(name, identity));
}
