// Emails. They are sent in the background, so neither the status nor the duration of a response depends on the mail
// service or reveals whether an address has an account.
import { db, env, invokeAsync, secret, sql } from "orama";
import { addToLimit, hashed, overLimit, randomToken } from "./security.ts";

/** How long a code is valid, and how long a failed email is retried. */
const CODE_SECONDS = 3600;
/** The limits per address and purpose in 15 minutes: of emails that the mail service accepts, and of requests. */
const EMAILS_MAX = 3;
const REQUESTS_MAX = 20;
/** The deadline of the mail service. It must be well below the function's timeout, which would end the retries. */
const SEND_SECONDS = 10;
/** The delay before a retry doubles from the first value to the second. */
const RETRY_FIRST_SECONDS = 5;
const RETRY_MAX_SECONDS = 300;

/** The text of each kind of email. CODE is replaced with a one-time code. */
const TEXTS = {
  confirm: "If you did not sign up yourself, ignore this email. Your code is CODE",
  reset: "If you did not ask to reset your password, ignore this email. Your code is CODE",
  "change address": "If you did not ask to use this address for your account, ignore this email. Your code is CODE",
  "address changed": "Your account now has another email address. If you did not change it, contact us now.",
  "password changed": "Your password was changed. If you did not change it, reset it now.",
  "sign-in method added": "A Google or GitHub account with this address can now sign in to your account.",
};
type Purpose = keyof typeof TEXTS;

/** A row of the table `letters` that waits for delivery. */
type Letter = { email: string; purpose: Purpose; failures: number };

/**
 * Queues an email to a user. For the ID null, it does the same work and queues nothing. A failure is only logged: the
 * user can ask for another email.
 */
export async function queueEmail(person: number | null, email: string, purpose: Purpose) {
  // The placeholder of an account that has lost its address.
  if (email.endsWith("@invalid")) return;
  try {
    if (await overLimit(`request ${purpose}`, email, REQUESTS_MAX)) return;
    // API keys with the scope `read` can subscribe to the topic, so the message has neither address nor code.
    const job = randomToken();
    await db.execAndPublish(
      "{{name}}:mail",
      { job },
      // The new email replaces those that wait for a retry, so that they do not pile up during an outage.
      sql`DELETE FROM letters WHERE person = ${person} AND email = ${email} AND purpose = ${purpose} AND failures > 0`,
      sql`INSERT INTO letters(job, person, email, purpose, ends)
        SELECT ${job}, id, ${email}, ${purpose}, unixepoch() + ${CODE_SECONDS} FROM people WHERE id = ${person}`,
    );
  } catch (error) {
    console.error("cannot queue an email:", error);
  }
}

/** Sends a queued email, or schedules its retry. If this throws, the platform retries it. */
export async function deliverEmail(job: string) {
  const letter = await db.first<Letter>`SELECT letters.* FROM letters JOIN people ON id = person
    WHERE job = ${job} AND ends > unixepoch()`;
  if (!letter) return;
  if (!env("MAIL_URL") && env("MAIL_LOG") !== "true")
    throw new Error("an email was not sent: set MAIL_URL in function.yaml, or MAIL_LOG for development");
  const { email, purpose } = letter;
  if (await overLimit(purpose, email, EMAILS_MAX)) {
    await addToLimit(purpose, email, -1);
    // The limit also counts attempts that are still running, and those may fail.
    if ((await addToLimit(`delivered ${purpose}`, email, 0)) < EMAILS_MAX) return scheduleRetry(job, letter);
  } else {
    try {
      await sendWithCode(job, letter);
    } catch (error) {
      console.error(`attempt ${letter.failures + 1} to send an email failed:`, error);
      await addToLimit(purpose, email, -1);
      return scheduleRetry(job, letter);
    }
    await addToLimit(`delivered ${purpose}`, email, 1);
  }
  await db.exec`DELETE FROM letters WHERE job = ${job}`;
}

/** Each attempt has its own code. Earlier codes stay valid, because a failed attempt may have been delivered. */
async function sendWithCode(job: string, { email, purpose }: Letter) {
  const code = randomToken();
  const { rowsAffected } = await db.exec`INSERT INTO letters(hash, person, email, purpose, ends)
    SELECT ${await hashed(code)}, person, email, purpose, unixepoch() + ${CODE_SECONDS} FROM letters WHERE job = ${job}`;
  // The email may just have been revoked.
  if (rowsAffected > 0) await send(email, `Your account: ${purpose}`, TEXTS[purpose].replace("CODE", code));
}

async function scheduleRetry(job: string, { failures }: Letter) {
  await db.exec`UPDATE letters SET failures = failures + 1 WHERE job = ${job}`;
  const delay = Math.min(RETRY_FIRST_SECONDS * 2 ** failures, RETRY_MAX_SECONDS);
  await invokeAsync("{{name}}", { job }, { delay });
}

/** Adapt this request to the API of your mail service. */
async function send(to: string, subject: string, text: string) {
  const url = env("MAIL_URL");
  if (!url) return console.log(`email to ${to}: ${subject}: ${text}`);
  const key = secret("MAIL_KEY");
  if (!key) throw new Error("the secret MAIL_KEY is not set");
  const response = await fetch(url, {
    method: "POST",
    headers: { Authorization: `Bearer ${key}`, "Content-Type": "application/json" },
    body: JSON.stringify({ to, subject, text }),
    signal: AbortSignal.timeout(SEND_SECONDS * 1000),
  });
  // The response body is not logged, because it may quote the code.
  if (!response.ok) throw new Error(`the mail service returned ${response.status}`);
}
