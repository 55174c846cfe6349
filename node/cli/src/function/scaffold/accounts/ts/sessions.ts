// Access tokens and rotating refresh tokens.
//
// A refresh token has two random halves. The first half identifies the sign-in and stays the same at each renewal, so
// the reuse of an old token is detected even after its row is deleted.
import { db, issueToken, type Statement, sql } from "orama";
import { hashed, type Input, randomToken, reject } from "./security.ts";
import { currentUser, recordIds, subjectOf, type User } from "./users.ts";

/** Other functions accept an access token even after its session is revoked, so it expires quickly. */
const ACCESS_SECONDS = 15 * 60;
/** A session expires when it is not renewed for this long, and at the latest after MAX_SECONDS. */
const IDLE_SECONDS = 30 * 24 * 3600;
const MAX_SECONDS = 90 * 24 * 3600;
/** How long a used refresh token still works, for concurrent tabs and for retries after a lost response. */
const GRACE_SECONDS = 30;

const HALF = 32;
const loginOf = (session: string) => hashed(session.slice(0, HALF));

async function tokens(user: User, session: string, began: number) {
  const claims = {
    email_verified: String(user.confirmed === 1),
    auth_time: String(began),
    login: await loginOf(session),
  };
  return { token: await issueToken(subjectOf(user), { claims, ttl: ACCESS_SECONDS }), session };
}

/** Signs a user in, unless the password has changed since `user` was read. */
export async function startSession(user: User) {
  const session = randomToken();
  const [{ rows }] = await db.transaction(
    sql`INSERT INTO sessions(hash, person, login, ends)
      SELECT ${await hashed(session)}, id, ${await loginOf(session)}, unixepoch() + ${IDLE_SECONDS}
      FROM people WHERE id = ${user.id} AND password = ${user.password} RETURNING began`,
    recordIds(),
  );
  if (rows.length === 0) reject(401, "log in again");
  console.log("signed in:", subjectOf(user));
  return tokens(user, session, rows[0].began);
}

export async function renew({ session }: Input) {
  const next = session.slice(0, HALF) + randomToken().slice(HALF);
  const [login, hash, nextHash] = [await loginOf(session), await hashed(session), await hashed(next)];
  const [, , found] = await db.transaction(
    // The first use of a token starts the grace period, also for its siblings: a session cannot fork.
    sql`UPDATE sessions SET used = 1, ends = min(ends, unixepoch() + ${GRACE_SECONDS})
      WHERE login = ${login} AND NOT used AND EXISTS (SELECT 1 FROM sessions WHERE hash = ${hash} AND NOT used)`,
    sql`INSERT INTO sessions(hash, person, login, began, ends)
      SELECT ${nextHash}, person, login, began, min(unixepoch() + ${IDLE_SECONDS}, began + ${MAX_SECONDS})
      FROM sessions JOIN people ON id = person WHERE hash = ${hash} AND login = ${login} AND ends > unixepoch()`,
    sql`SELECT people.*, began FROM sessions JOIN people ON id = person
      WHERE hash = ${nextHash} AND ends > unixepoch()`,
  );
  const user = found.rows[0] as (User & { began: number }) | undefined;
  if (user) return tokens(user, next, user.began);
  // A token that is reused after the grace period may be stolen, so its successors are revoked.
  await revoke(session, "refresh token reused or expired:");
  reject(401, "log in again");
}

export const logOut = ({ session }: Input) => revoke(session, "logged out:");

export async function logOutEverywhere() {
  const user = await currentUser();
  await db.exec`DELETE FROM sessions WHERE person = ${user.id}`;
  console.log("logged out everywhere:", subjectOf(user));
}

/**
 * Returns the statements that revoke a user's sessions, and the codes that would change the account. They belong at the
 * end of the transaction that changes the password or the address. `person` is a query for the user's ID.
 */
export const revokeCredentials = (person: Statement) => [
  sql`DELETE FROM sessions WHERE person = (${person})`,
  sql`DELETE FROM letters WHERE person = (${person}) AND purpose IN ('reset', 'change address')`,
];

async function revoke(session: string, event: string) {
  const { rows } = await db.exec`DELETE FROM sessions WHERE login = ${await loginOf(session)} RETURNING person`;
  if (rows.length > 0) console.log(event, `user_${rows[0].person}`);
}
