// Sign-up, login, and changing or resetting a password.
import { caller, checkPassword, db, hashPassword, type Statement, sql } from "orama";
import { queueEmail } from "./mail.ts";
import { clearLimit, type Input, isEmail, overLimit, reject } from "./security.ts";
import { revokeCredentials, startSession } from "./sessions.ts";
import {
  createUser,
  currentUser,
  isCreatedBy,
  ownerOfCode,
  rejectCode,
  signedInUser,
  subjectOf,
  type User,
  userByEmail,
} from "./users.ts";

const PASSWORD_MIN_CHARACTERS = 8;
const PASSWORD_MAX_BYTES = 1024;
/** The first guesses of an attacker. Extend the list, or query a service for breached passwords. */
const COMMON_PASSWORDS = /^(password1?|password123|12345678|123456789|1234567890|qwertyuiop|qwerty123|iloveyou)$/;
/** The limit of password attempts per address in 15 minutes. */
const ATTEMPTS_MAX = 20;
/** How recently a user without a password must have signed in to change or delete the account. */
const RECENT_SECONDS = 5 * 60;

/** Checks a new password against the policy, and returns its hash. */
function hashNewPassword(password: string, email: string) {
  if (new TextEncoder().encode(password).length > PASSWORD_MAX_BYTES)
    reject(400, `a password has at most ${PASSWORD_MAX_BYTES} bytes`);
  // Combining accents and invisible joiners do not count as characters.
  if ([...password.replace(/[\p{Mn}\p{Cf}]/gu, "")].length < PASSWORD_MIN_CHARACTERS)
    reject(400, `a password has at least ${PASSWORD_MIN_CHARACTERS} characters`);
  if (COMMON_PASSWORDS.test(password.toLowerCase()) || password.toLowerCase() === email.toLowerCase())
    reject(400, "this password is too easy to guess");
  return hashPassword(password);
}

/** Checks the password of the user with this address. An unknown address gets the same response in the same time. */
async function authenticate(user: User | undefined, email: string, password: string) {
  if (await overLimit("login", email, ATTEMPTS_MAX))
    reject(429, "too many attempts: wait 15 minutes, or reset the password");
  if (!(await checkPassword(password, user?.password)) || !user) {
    console.log("wrong password:", user ? subjectOf(user) : "unknown address");
    reject(401, "wrong email address or password");
  }
  await clearLimit("login", email);
  return user;
}

/** Returns the caller, who must give the password, or have signed in recently if the account has none. */
export async function reauthenticate(password: string) {
  const user = await currentUser();
  if (user.password) return authenticate(user, user.email, password);
  const isRecent = Number(caller().claim("auth_time")) > Date.now() / 1000 - RECENT_SECONDS;
  return isRecent ? user : reject(401, "sign in again to change or delete the account");
}

export async function signUp({ email, password }: Input) {
  if (!isEmail(email)) reject(400, "this is not a valid email address");
  const hash = await hashNewPassword(password, email);
  const user = (await createUser(email, hash, false)) ?? reject(409, "this address has an account: log in");
  await queueEmail(user.id, email, "confirm");
  return startSession(user);
}

export async function logIn(input: Input): Promise<unknown> {
  const user = await authenticate(await userByEmail(input.email), input.email, input.password);
  if (!user.password.startsWith("$2")) return startSession(user);
  // An imported bcrypt hash takes its own time to check, which reveals that the user exists, so it is replaced.
  const { rows } = await db.exec`UPDATE people SET password = ${await hashPassword(input.password)}
    WHERE id = ${user.id} AND password = ${user.password} RETURNING *`;
  // If a concurrent request has replaced the hash, the password must match the new hash.
  return rows.length > 0 ? startSession(rows[0] as User) : logIn(input);
}

export async function forgot({ email }: Input) {
  const user = await userByEmail(email);
  await queueEmail(user?.id ?? null, user?.email ?? email, "reset");
}

export async function reset({ code, password }: Input) {
  const owner = await ownerOfCode(code, "reset");
  const user =
    (await db.first<User & { managed: number }>`SELECT *,
      EXISTS (SELECT 1 FROM identities WHERE person = people.id AND sets_address) AS managed
      FROM people WHERE id = (${owner})`) ?? rejectCode();
  const signedIn = await signedInUser();
  // An administrator may have given the mailbox to a colleague, and only the provider knows.
  if (user.managed && signedIn?.id !== user.id)
    reject(403, "this address is managed by Google Workspace: sign in with Google first");
  const hash = await hashNewPassword(password, user.email);
  // A reset proves who owns the address. An earlier owner may have linked providers before it was confirmed.
  const settleLinks = isCreatedBy(user, signedIn)
    ? sql`UPDATE identities SET after_confirmation = 1 WHERE person = (${userWithHash(user, hash)})`
    : sql`DELETE FROM identities WHERE person = (${userWithHash(user, hash)}) AND NOT after_confirmation`;
  // The code is checked again in the transaction that deletes it, so that it works once.
  const update = sql`UPDATE people SET password = ${hash}, confirmed = 1 WHERE id = (${owner}) RETURNING *`;
  return setPassword(user, hash, update, settleLinks);
}

export async function changePassword({ password, new_password }: Input) {
  const user = await reauthenticate(password);
  const hash = await hashNewPassword(new_password, user.email);
  const update = sql`UPDATE people SET password = ${hash}
    WHERE id = ${user.id} AND password = ${user.password} RETURNING *`;
  return setPassword(user, hash, update);
}

/** A query for the user's ID, if the hash has been stored. Its random salt tells it from that of any other request. */
const userWithHash = (user: User, hash: string) =>
  sql`SELECT id FROM people WHERE id = ${user.id} AND password = ${hash}`;

/** Runs the update that stores the hash, revokes the user's credentials with it, and starts a new session. */
async function setPassword(user: User, hash: string, update: Statement, ...also: Statement[]) {
  const [{ rows }] = await db.transaction(update, ...also, revokeCredentials(userWithHash(user, hash)));
  if (rows.length === 0) reject(400, "the account has just been changed by another request");
  console.log("password changed:", subjectOf(user));
  await clearLimit("login", user.email);
  await queueEmail(user.id, user.email, "password changed");
  return startSession(rows[0] as User);
}
