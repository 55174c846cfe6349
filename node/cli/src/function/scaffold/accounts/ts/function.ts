// {{name}} implements user accounts: sign-up, login, sessions, password reset, and sign-in with Google and GitHub.
// Other functions of the namespace identify a user by caller().subject: "user_" and an ID from the table `people`.
//
// Adapt this code to your application. Start with the emails, in mail.ts.
import { caller, checkPassword, db, type Handlers, hashPassword, sql } from "orama";
import {
  clearLimit,
  currentUser,
  FIELDS,
  hashed,
  type Input,
  isEmail,
  overLimit,
  Rejection,
  reject,
  subjectOf,
  type User,
  userByEmail,
} from "./security.ts";
import { deliverEmail, queueEmail } from "./mail.ts";
import { finishOAuth, startOAuth } from "./oauth.ts";
import { logOut, renew, startSession } from "./sessions.ts";

const BODY_MAX_BYTES = 16 * 1024;
const PASSWORD_MIN_CHARACTERS = 8;
const PASSWORD_MAX_BYTES = 1024;
/** The first guesses of an attacker. Extend the list, or query a service for breached passwords. */
const COMMON_PASSWORDS = /^(password1?|password123|12345678|123456789|1234567890|qwertyuiop|qwerty123|iloveyou)$/;
/** The limit of password attempts per address in 15 minutes. */
const ATTEMPTS_MAX = 20;
/** How recently a user without a password must have signed in to delete the account. */
const RECENT_SECONDS = 5 * 60;

const ROUTES: Record<string, (input: Input) => Promise<unknown>> = {
  "POST /signup": signUp,
  "POST /confirm": confirm,
  "POST /resend": resend,
  "POST /login": logIn,
  "POST /renew": renew,
  "POST /logout": logOut,
  "POST /forgot": forgot,
  "POST /reset": reset,
  "POST /password": changePassword,
  "POST /delete": deleteAccount,
  "POST /oauth/start": startOAuth,
  "POST /oauth/finish": finishOAuth,
  "GET /me": me,
};

export default {
  async fetch(request) {
    const respond = (status: number, body: unknown) =>
      Response.json(body, { status, headers: { "Cache-Control": "no-store" } });
    try {
      const route = ROUTES[`${request.method} ${new URL(request.url).pathname}`] ?? reject(404, "no such route");
      return respond(200, (await route(await readInput(request))) ?? {});
    } catch (error) {
      if (error instanceof Rejection) return respond(error.status, { error: error.message });
      console.error(error);
      return respond(500, { error: "something went wrong; please try again" });
    }
  },
  message: (event) => deliverEmail(String(event.data?.job)),
} satisfies Handlers;

async function readInput(request: Request) {
  const bytes = await request.bytes();
  if (bytes.length > BODY_MAX_BYTES) reject(413, "the body is too large");
  const malformed = () => reject(400, 'the body must be a JSON object of strings, such as {"email":"…"}');
  let body: Record<string, unknown>;
  try {
    body = JSON.parse(new TextDecoder().decode(bytes) || "{}") ?? {};
  } catch {
    return malformed();
  }
  if (typeof body !== "object" || Array.isArray(body)) malformed();
  const input = {} as Input;
  for (const field of FIELDS) {
    const value = body[field] ?? "";
    input[field] = typeof value === "string" ? value.toWellFormed() : malformed();
  }
  input.email = input.email.trim().toLowerCase();
  return input;
}

/** Checks a new password against the policy, and returns its hash. */
function hashNewPassword(password: string, email: string) {
  if (new TextEncoder().encode(password).length > PASSWORD_MAX_BYTES)
    reject(400, `a password has at most ${PASSWORD_MAX_BYTES} bytes`);
  // Combining accents and invisible joiners do not count as characters.
  if ([...password.replace(/[\p{Mn}\p{Cf}]/gu, "")].length < PASSWORD_MIN_CHARACTERS)
    reject(400, `a password has at least ${PASSWORD_MIN_CHARACTERS} characters`);
  if (COMMON_PASSWORDS.test(password.toLowerCase()) || password.toLowerCase() === email)
    reject(400, "this password is too easy to guess");
  return hashPassword(password);
}

/** Returns the user with this address and password. An unknown address gets the same response in the same time. */
async function authenticate(email: string, password: string) {
  if (await overLimit("login", email, ATTEMPTS_MAX))
    reject(429, "too many attempts: wait 15 minutes, or reset the password");
  const user = await userByEmail(email);
  if (!(await checkPassword(password, user?.password)) || !user) {
    console.log("wrong password:", user ? subjectOf(user) : "unknown address");
    reject(401, "wrong email address or password");
  }
  await clearLimit("login", email);
  return user;
}

async function signUp({ email, password }: Input) {
  if (!isEmail(email)) reject(400, "this is not a valid email address");
  const hash = await hashNewPassword(password, email);
  const { rows } = await db.exec`INSERT INTO people(email, password) VALUES (${email}, ${hash})
    ON CONFLICT DO NOTHING RETURNING *`;
  if (rows.length === 0) reject(409, "this address has an account: log in");
  await queueEmail(email, "confirm");
  return startSession(rows[0] as User);
}

async function logIn({ email, password }: Input) {
  return startSession(await authenticate(email, password));
}

async function me() {
  const { email, confirmed } = await currentUser();
  return { email, confirmed: confirmed === 1 };
}

const rejectCode = () => reject(400, "this code is used or expired: ask for another email");

async function confirm({ code }: Input) {
  const hash = await hashed(code);
  const [confirmed] = await db.transaction(
    sql`UPDATE people SET confirmed = 1
      WHERE id = (SELECT person FROM letters WHERE hash = ${hash} AND purpose = 'confirm' AND ends > unixepoch())`,
    sql`DELETE FROM letters WHERE hash = ${hash} AND purpose = 'confirm'`,
  );
  if (confirmed.rowsAffected === 0) rejectCode();
}

async function resend() {
  const { email, confirmed } = await currentUser();
  if (!confirmed) await queueEmail(email, "confirm");
}

function forgot({ email }: Input) {
  return queueEmail(email, "reset");
}

async function reset({ code, password }: Input) {
  const user = await db.first<User>`SELECT people.* FROM letters JOIN people ON id = person
    WHERE hash = ${await hashed(code)} AND purpose = 'reset' AND ends > unixepoch()`;
  return setPassword(user ?? rejectCode(), password, true);
}

async function changePassword({ password, new_password }: Input) {
  const { email } = await currentUser();
  return setPassword(await authenticate(email, password), new_password, false);
}

/** Replaces the password and starts a session. A database trigger revokes all other sessions and all reset codes. */
async function setPassword(user: User, password: string, isReset: boolean) {
  const [hash, reset] = [await hashNewPassword(password, user.email), Number(isReset)];
  const [{ rows }] = await db.transaction(
    // Comparing the old hash lets only one of several concurrent requests succeed, so a code works once.
    sql`UPDATE people SET password = ${hash}, confirmed = max(confirmed, ${reset})
      WHERE id = ${user.id} AND password = ${user.password} RETURNING *`,
    // A reset proves who owns the address. An earlier owner may have linked these.
    sql`DELETE FROM identities WHERE person = ${user.id} AND NOT after_confirmation AND ${reset} AND changes() = 1`,
  );
  if (rows.length === 0) reject(400, "the password has just been changed by another request");
  console.log("password changed:", subjectOf(user));
  await clearLimit("login", user.email);
  await queueEmail(user.email, "password changed");
  return startSession(rows[0] as User);
}

/** Deletes the caller's account. Functions with a trigger on the topic can then delete the user's data. */
async function deleteAccount({ password }: Input) {
  const user = await currentUser();
  if (user.password) await authenticate(user.email, password);
  else if (!(Number(caller().claim("auth_time")) > Date.now() / 1000 - RECENT_SECONDS))
    reject(401, "sign in again to delete the account");
  const subject = subjectOf(user);
  await db.execAndPublish("{{name}}:deleted", { subject }, sql`DELETE FROM people WHERE id = ${user.id}`);
  console.log("account deleted:", subject);
}
