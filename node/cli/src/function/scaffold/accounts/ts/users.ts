// The table `people`: creating users, and finding them by address or by access token.
import { caller, db, type Statement, sql } from "orama";
import { hashed, reject } from "./security.ts";

/** A row of the table `people`. `password` is a hash, or "" if the user has no password. */
export type User = { id: number; email: string; password: string; confirmed: number };

export const subjectOf = (user: User) => `user_${user.id}`;

export const userByEmail = (email: string) =>
  db.first<User>`SELECT * FROM people WHERE email = ${email} COLLATE NOCASE ORDER BY id`;

/** Marks the IDs of all users as used, including those that were inserted with SQL. */
export const recordIds = () =>
  sql`UPDATE last_user_id SET id = (SELECT max(id) FROM people) WHERE id < (SELECT max(id) FROM people)`;

/**
 * Creates a user with an ID that nobody has had, unless the address has an account. The statement `also` runs next, in
 * the same transaction.
 */
export async function createUser(email: string, hash: string, confirmed: boolean, ...also: Statement[]) {
  const [created] = await db.transaction(
    sql`INSERT INTO people(id, email, password, confirmed)
      SELECT 1 + max(
        (SELECT id FROM last_user_id),
        (SELECT coalesce(max(id), 0) FROM people),
        (SELECT coalesce(max(seq), 0) FROM sqlite_sequence WHERE name = 'people')
      ), ${email}, ${hash}, ${confirmed}
      WHERE NOT EXISTS (SELECT 1 FROM people WHERE email = ${email} COLLATE NOCASE) RETURNING *`,
    ...also,
    recordIds(),
  );
  return created.rows[0] as User | undefined;
}

/** Returns the holder of the request's access token, if there is one and its session has not been revoked. */
export async function signedInUser() {
  const id = /^user_([1-9]\d*)$/.exec(caller().subject ?? "")?.[1];
  if (!id) return undefined;
  // A token that you issue elsewhere, such as with `orama auth token`, has no session.
  const login = caller().claim("login") ?? "";
  return db.first<User>`SELECT * FROM people WHERE id = ${id}
    AND (${login} = '' OR EXISTS (SELECT 1 FROM sessions WHERE login = ${login} AND person = people.id))`;
}

export const currentUser = async () => (await signedInUser()) ?? reject(401, "log in again");

/** A query for the ID of the user who got this code. The code is void once the account has another address. */
export const ownerOfCode = async (code: string, purpose: "confirm" | "reset") =>
  sql`SELECT person FROM letters JOIN people ON id = person
    WHERE hash = ${await hashed(code)} AND purpose = ${purpose} AND ends > unixepoch()
    AND letters.email = people.email COLLATE NOCASE`;

export const rejectCode = () => reject(400, "this code is used or expired: ask for another email");

/**
 * Whether the caller has created this unconfirmed account, and so linked its providers: nobody else can be signed in
 * to it. If such a caller proves to own the address, the links are safe to keep.
 */
export const isCreatedBy = (user: User, signedIn: User | undefined) => !user.confirmed && signedIn?.id === user.id;
