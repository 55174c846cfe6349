// Input validation, token hashing and rate limits.
import { cache } from "orama";

export const FIELDS = [
  "email",
  "password",
  "new_password",
  "session",
  "code",
  "provider",
  "state",
  "verifier",
] as const;
/** The JSON body of a request. Each route uses some of the fields. A missing field is "". */
export type Input = Record<(typeof FIELDS)[number], string>;

/** An error whose status and message are returned to the client. */
export class Rejection extends Error {
  status: number;
  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export function reject(status: number, message: string): never {
  throw new Rejection(status, message);
}

/** Accepts a bare ASCII address. Display names, comments and quotes would give one mailbox many accounts. */
export const isEmail = (text: string) =>
  text.length <= 254 &&
  /^[\w!#$%&'*+/=?^`{|}~-]+(\.[\w!#$%&'*+/=?^`{|}~-]+)*@[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+$/.test(text);

/** Returns 256 random bits as 64 hex digits. */
export const randomToken = () => crypto.getRandomValues(new Uint8Array(32)).toHex();

export const sha256 = async (text: string) =>
  new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(text)));

/** Returns the hash that is stored in place of a token, so that a database leak does not expose the token. */
export const hashed = async (token: string) => (await sha256(token)).toHex();

const RATE_WINDOW_SECONDS = 15 * 60;
const counterKey = async (action: string, email: string) => `{{name}}:${action}:${await hashed(email.toLowerCase())}`;

/** Counts an action for an email address, and returns whether it exceeds the limit of the current window. */
export async function overLimit(action: string, email: string, limit: number) {
  const key = await counterKey(action, email);
  const count = await cache.add(key, 1, { ttl: RATE_WINDOW_SECONDS }).catch((error) => {
    console.error(error);
    return reject(503, "temporarily unavailable; try again");
  });
  return count > limit;
}

/** Changes a count of `overLimit`, and returns it. A failure is logged and counts as 0, so that no email is lost. */
export async function addToLimit(action: string, email: string, change: number) {
  return cache.add(await counterKey(action, email), change, { ttl: RATE_WINDOW_SECONDS }).catch((error) => {
    console.error(error);
    return 0;
  });
}

export const clearLimit = async (action: string, email: string) =>
  cache.delete(await counterKey(action, email)).catch(console.error);
