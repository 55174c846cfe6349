// {{name}} implements user accounts: sign-up, login, sessions, password reset, and sign-in with Google and GitHub.
// Other functions of the namespace identify a user by caller().subject: "user_" and an ID from the table `people`.
//
// Adapt this code to your application. Start with the emails, in mail.ts.
import { db, type Handlers, sql, trigger } from "orama";
import { changeEmail, confirm, confirmEmailChange, resend } from "./addresses.ts";
import { deliverEmail } from "./mail.ts";
import { finishOAuth, startOAuth } from "./oauth.ts";
import { changePassword, forgot, logIn, reauthenticate, reset, signUp } from "./passwords.ts";
import { FIELDS, type Input, Rejection, reject } from "./security.ts";
import { logOut, logOutEverywhere, renew } from "./sessions.ts";
import { currentUser, subjectOf } from "./users.ts";

const BODY_MAX_BYTES = 16 * 1024;

const ROUTES: Record<string, (input: Input) => Promise<unknown>> = {
  "POST /signup": signUp,
  "POST /confirm": confirm,
  "POST /resend": resend,
  "POST /login": logIn,
  "POST /renew": renew,
  "POST /logout": logOut,
  "POST /logout/all": logOutEverywhere,
  "POST /forgot": forgot,
  "POST /reset": reset,
  "POST /password": changePassword,
  "POST /email": changeEmail,
  "POST /email/confirm": confirmEmailChange,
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
      const path = new URL(request.url).pathname;
      // The retry of an email arrives as a delayed invocation. A call through a service binding names a route.
      if (trigger() === "function" && path === "/") {
        await deliverEmail(String((await request.json()).job));
        return respond(200, {});
      }
      const route = ROUTES[`${request.method} ${path}`] ?? reject(404, "no such route");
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

async function me() {
  const { email, confirmed } = await currentUser();
  return { email, confirmed: confirmed === 1 };
}

/** Deletes the caller's account. Functions with a trigger on the topic can then delete the user's data. */
async function deleteAccount({ password }: Input) {
  const user = await reauthenticate(password);
  const subject = subjectOf(user);
  await db.execAndPublish("{{name}}:deleted", { subject }, sql`DELETE FROM people WHERE id = ${user.id}`);
  console.log("account deleted:", subject);
}
