// Confirming and changing a user's email address.
import { db, sql } from "orama";
import { queueEmail } from "./mail.ts";
import { reauthenticate } from "./passwords.ts";
import { hashed, type Input, isEmail, reject } from "./security.ts";
import { revokeCredentials, startSession } from "./sessions.ts";
import { currentUser, isCreatedBy, ownerOfCode, rejectCode, signedInUser, subjectOf, type User } from "./users.ts";

/**
 * Anyone can sign up with any address. So unless the caller is signed in to the account, a stranger may have chosen its
 * password, which is removed with all that it gave access to.
 */
export async function confirm({ code }: Input) {
  const owner = await ownerOfCode(code, "confirm");
  const user = (await db.first<User>`SELECT * FROM people WHERE id = (${owner})`) ?? rejectCode();
  const isCreator = isCreatedBy(user, await signedInUser());
  const unverified = sql`SELECT id FROM people
    WHERE id = (${owner}) AND NOT confirmed AND password != '' AND NOT ${isCreator}`;
  const [, , , cleared, confirmed] = await db.transaction(
    ...revokeCredentials(unverified),
    sql`DELETE FROM identities WHERE person = (${unverified})`,
    sql`UPDATE people SET password = '' WHERE id = (${unverified})`,
    sql`UPDATE people SET confirmed = 1 WHERE id = (${owner})`,
    sql`UPDATE identities SET after_confirmation = 1 WHERE person = (${owner}) AND ${isCreator}`,
    sql`DELETE FROM letters WHERE person = (${owner}) AND purpose = 'confirm'`,
  );
  if (confirmed.rowsAffected === 0) rejectCode();
  return { needs_password: cleared.rowsAffected > 0 };
}

export async function resend() {
  const user = await currentUser();
  if (!user.confirmed) await queueEmail(user.id, user.email, "confirm");
}

/** Sends a code to the new address. The response does not reveal whether that address has an account. */
export async function changeEmail({ email, password }: Input) {
  if (!isEmail(email)) reject(400, "this is not a valid email address");
  const user = await reauthenticate(password);
  if (email === user.email.toLowerCase()) reject(400, "the account already has this address");
  await queueEmail(user.id, email, "change address");
}

/** The caller must be signed in. Otherwise, whoever follows an unexpected email would join the sender's account. */
export async function confirmEmailChange({ code }: Input) {
  const user = await currentUser();
  const letter = sql`FROM letters WHERE hash = ${await hashed(code)} AND person = ${user.id}
    AND purpose = 'change address' AND ends > unixepoch()`;
  const { email } = (await db.first<{ email: string }>`SELECT email ${letter}`) ?? rejectCode();
  // The user's ID, if this transaction has changed the address. Its last statement deletes the code.
  const changed = sql`SELECT id FROM people WHERE id = ${user.id} AND email = (SELECT email ${letter})`;
  const [{ rows }] = await db.transaction(
    sql`UPDATE people SET email = ${email}, confirmed = 1 WHERE id = (SELECT person ${letter})
      AND NOT EXISTS (SELECT 1 FROM people WHERE email = ${email} COLLATE NOCASE AND id != ${user.id}) RETURNING *`,
    sql`UPDATE identities
      SET sets_address = managed_email IS ${email}, after_confirmation = after_confirmation OR ${!user.confirmed}
      WHERE person = (${changed})`,
    revokeCredentials(changed),
  );
  if (rows.length === 0) reject(409, "this address has an account, or the code has just been used");
  console.log("address changed:", subjectOf(user));
  await queueEmail(user.id, user.email, "address changed");
  return startSession(rows[0] as User);
}
