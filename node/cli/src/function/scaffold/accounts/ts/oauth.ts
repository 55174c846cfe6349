// Sign-in with Google and GitHub: the OAuth 2.0 authorization code flow with PKCE.
//
// The browser keeps the PKCE verifier while it visits the provider. `state` is derived from the verifier, so only the
// browser that started a sign-in can finish it, and the server stores nothing in between.
import { caller, db, env, secret, sql } from "orama";
import {
  hashed,
  type Input,
  isEmail,
  randomToken,
  reject,
  sha256,
  subjectOf,
  type User,
  userByEmail,
} from "./security.ts";
import { queueEmail } from "./mail.ts";
import { startSession } from "./sessions.ts";

type Identity = {
  /** The provider's permanent ID of the user. */
  subject: string;
  /** An address that the provider has verified, or "". */
  email: string;
  /** Whether the provider hosts the mailbox. Any other address may have a new owner since it was verified. */
  trusted: boolean;
};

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
      // Google hosts Gmail and Workspace (`hd`) mailboxes.
      return { subject: info.sub ?? "", email, trusted: email.endsWith("@gmail.com") || Boolean(info.hd) };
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
      return { subject: String(id ?? ""), email, trusted: false };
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
  const known = await db.first<User>`SELECT people.* FROM identities JOIN people ON id = person
    WHERE provider = ${name} AND subject = ${identity.subject}`;
  return startSession(known ?? (await link(name, identity)));
}

/** Links a new identity to the account with its address, which is created if necessary. */
async function link(provider: string, identity: Identity) {
  if (!isEmail(identity.email)) reject(403, "the provider has no verified email address for you");
  const email = identity.email.toLowerCase();
  const existing = await userByEmail(email);
  // Anyone can sign up with another person's address and wait for the owner to move in (pre-hijacking). So an
  // unconfirmed account is linked only for a caller who is logged in to it.
  if (existing && !(existing.confirmed && identity.trusted) && caller().subject !== subjectOf(existing))
    reject(409, "this address has an account: log in or reset its password, then link this provider");
  const confirmed = Number(identity.trusted);
  const [saved] = await db.transaction(
    existing
      ? sql`UPDATE people SET confirmed = max(confirmed, ${confirmed})
          WHERE id = ${existing.id} AND email = ${email} AND password = ${existing.password} RETURNING *`
      : sql`INSERT INTO people(email, password, confirmed) VALUES (${email}, '', ${confirmed})
          ON CONFLICT DO NOTHING RETURNING *`,
    // changes() is 0 if a concurrent request has created, reset or deleted the account.
    sql`INSERT OR IGNORE INTO identities(provider, subject, person, after_confirmation)
      SELECT ${provider}, ${identity.subject}, id, confirmed FROM people WHERE email = ${email} AND changes() = 1`,
  );
  const user = (saved.rows[0] as User | undefined) ?? reject(409, "the account has just changed; start again");
  console.log(`linked ${provider}:`, subjectOf(user));
  if (existing) await queueEmail(email, "sign-in method added");
  else if (!confirmed) await queueEmail(email, "confirm");
  return user;
}
