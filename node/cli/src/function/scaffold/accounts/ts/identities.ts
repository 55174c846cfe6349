// Which account a user of Google or GitHub opens. Only the provider's ID identifies such a user: an address can change,
// and can pass to someone else (OpenID Connect Core, section 5.7).
import { db, sql } from "orama";
import { queueEmail } from "./mail.ts";
import { isEmail, reject } from "./security.ts";
import { createUser, signedInUser, subjectOf, type User, userByEmail } from "./users.ts";

export type Identity = {
  /** The provider's permanent ID of the user. */
  subject: string;
  /** An address that the provider has verified, or "". */
  email: string;
  /** Whether the provider hosts the mailbox. Any other address may have a new owner since it was verified. */
  trusted: boolean;
  /** Whether an administrator can rename the user, and give the address to someone else. */
  managed: boolean;
};

/** Returns the account that the identity opens. At its first sign-in, it is linked to a new or an existing account. */
export async function userOfIdentity(provider: string, reported: Identity) {
  const identity = { ...reported, email: isEmail(reported.email) ? reported.email.toLowerCase() : "" };
  const signedIn = await signedInUser();
  if (identity.email) await followAddress(provider, identity, signedIn);
  const known = await db.first<User>`SELECT people.* FROM identities JOIN people ON id = person
    WHERE provider = ${provider} AND subject = ${identity.subject}`;
  return known ?? link(provider, identity, signedIn);
}

/**
 * Applies what a sign-in tells about managed addresses. An account that loses its address gets the placeholder
 * user_ID@invalid, which no mailbox has. Its sessions stay, and its provider still opens it.
 */
async function followAddress(provider: string, identity: Identity, signedIn: User | undefined) {
  const { subject, email, trusted, managed } = identity;
  const managedEmail = managed ? email : null;
  const thisIdentity = sql`provider = ${provider} AND subject = ${subject}`;
  // A link that an upgrade only took for managed has no managed_email.
  const follower = sql`SELECT person FROM identities
    WHERE ${thisIdentity} AND sets_address AND (${managed} OR managed_email IS NOT NULL)`;
  const release = sql`UPDATE people SET email = 'user_' || id || '@invalid', confirmed = 0`;
  const [, taken, renamed] = await db.transaction(
    // Replacing the table `people` with an older copy leaves the links of newer users behind.
    sql`DELETE FROM identities WHERE ${thisIdentity} AND NOT EXISTS (SELECT 1 FROM people WHERE id = person)`,
    // Another user of the provider had this address, and the caller cannot show that the account is theirs.
    sql`${release} WHERE email = ${managedEmail} COLLATE NOCASE AND id IS NOT ${signedIn?.id ?? null}
      AND EXISTS (SELECT 1 FROM identities WHERE person = people.id AND provider = ${provider} AND sets_address)
      AND NOT EXISTS (SELECT 1 FROM identities WHERE person = people.id AND ${thisIdentity}) RETURNING *`,
    // This user has been renamed. The account gives up the old address, and takes the new one if that is free.
    sql`${release} WHERE id = (${follower}) AND email != ${email} COLLATE NOCASE RETURNING *`,
    sql`UPDATE people SET email = ${email}, confirmed = 1 WHERE id = (${follower}) AND ${trusted}
      AND NOT EXISTS (SELECT 1 FROM people WHERE email = ${email} COLLATE NOCASE)`,
    sql`UPDATE identities SET managed_email = ${managedEmail}, sets_address = sets_address AND ${managed}
      WHERE ${thisIdentity}`,
    sql`UPDATE identities SET sets_address = 1, after_confirmation = 1
      WHERE ${thisIdentity} AND person IN (SELECT id FROM people WHERE email = ${managedEmail} COLLATE NOCASE)`,
  );
  for (const user of [...taken.rows, ...renamed.rows] as User[])
    console.log(`address changed by ${provider}:`, subjectOf(user));
}

/** Links a new identity to the account with its address, which is created if necessary. */
async function link(provider: string, { subject, email, trusted, managed }: Identity, signedIn: User | undefined) {
  if (!email) reject(403, "the provider has no verified email address for you");
  // changes() is 0 if the statement before it has not saved the account.
  const insert = sql`INSERT INTO identities(provider, subject, person, after_confirmation, managed_email, sets_address)
    SELECT ${provider}, ${subject}, id, confirmed, ${managed ? email : null}, ${managed}
    FROM people WHERE email = ${email} COLLATE NOCASE AND changes() = 1 ORDER BY id LIMIT 1`;
  const existing = await userByEmail(email);
  if (!existing) {
    const user =
      (await createUser(email, "", trusted, insert)) ?? reject(409, "the account has just changed; start again");
    console.log(`linked ${provider}:`, subjectOf(user));
    if (!trusted) await queueEmail(user.id, email, "confirm");
    return user;
  }
  // A reset may have revoked the session since it was checked. It has then changed the password too.
  const isSignedIn = signedIn?.id === existing.id && signedIn.password === existing.password;
  // Anyone can sign up with another person's address and wait for the owner to move in (pre-hijacking). And a second
  // user of one provider is probably another person. In both cases, the caller must be signed in to the account.
  const isAllowed = sql`${isSignedIn} OR (confirmed AND ${trusted}
    AND NOT EXISTS (SELECT 1 FROM identities WHERE person = people.id AND provider = ${provider}))`;
  const [saved] = await db.transaction(
    sql`UPDATE people SET confirmed = max(confirmed, ${trusted})
      WHERE id = ${existing.id} AND email = ${existing.email} AND password = ${existing.password} AND (${isAllowed})
      AND NOT EXISTS (SELECT 1 FROM identities WHERE provider = ${provider} AND subject = ${subject}) RETURNING *`,
    insert,
  );
  const user =
    (saved.rows[0] as User | undefined) ??
    reject(409, "this address has an account: log in or reset its password, then link this provider");
  console.log(`linked ${provider}:`, subjectOf(user));
  await queueEmail(user.id, user.email, "sign-in method added");
  return user;
}
