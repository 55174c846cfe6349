// Interactive transactions of `db` and `env.DB`. An invocation has one at a time, so the others wait here.
import { atTopLevel, clearTimeout, setQuietTimeout } from "./loop.js";
import { inObject } from "./operations.js";
import { INTERACTIVE, INTERACTIVE_D1, WRITE, resolved, sendSql } from "./sql-queue.js";

// biome-ignore lint/suspicious/noShadowRestrictedNames: a script may replace the global.
const { Promise } = globalThis;

/** How long the first waiting transaction waits for the open one. */
const TURN_TIMEOUT_MILLIS = 5000;
const failure = (/** @type {string} */ error) => ({ error, code: "INVALID_ARGUMENT" });
const BUSY = failure("another transaction is open, and an invocation can have only one at a time");
const IN_OBJECT = failure(
  "a Durable Object in JavaScript cannot keep a transaction open, because its events interleave: send a list of statements",
);

/** One for each invocation, so that a callback that outlives its invocation changes nothing for the next. */
class Turns {
  isTaken = false;
  /** @type {((refusal?: typeof BUSY) => void)[]} */
  waiting = [];
  /** @type {number | undefined} */
  timer;
  /** The transaction of `env.DB`: 0 until `BEGIN` has returned, and undefined without one. @type {number | undefined} */
  bindingId;
  /** Settles after the last request that was sent for that transaction. @type {Promise<unknown>} */
  bindingTail = resolved;

  /** Returns a promise if the caller must wait. It resolves to the envelope of a failure, or to nothing. */
  take() {
    if (inObject) return Promise.resolve(IN_OBJECT);
    if (!this.isTaken) return void (this.isTaken = true);
    /** @type {Promise<typeof BUSY | undefined>} */
    const turn = new Promise((resolve) => this.waiting.push(resolve));
    if (this.waiting.length === 1) this.restartTimer();
    return turn;
  }

  pass() {
    const next = this.waiting.shift();
    this.isTaken = next !== undefined;
    this.restartTimer();
    next?.();
  }

  restartTimer() {
    if (this.timer !== undefined) clearTimeout(this.timer);
    // Unit tests never leave the top level, which has no timers.
    const needsTimer = this.waiting.length > 0 && !atTopLevel;
    this.timer = needsTimer ? setQuietTimeout(() => this.refuseAll(), TURN_TIMEOUT_MILLIS) : undefined;
  }

  refuseAll() {
    for (const resolve of this.waiting.splice(0)) resolve(BUSY);
  }
}

/** @type {Turns | undefined} */
let turns;

/**
 * The host has rolled back what an invocation left open. `env.DB` stays in its transaction until a `ROLLBACK` or `BEGIN`,
 * so that code which resumes later fails instead of committing its second half.
 */
export function forgetTransactions() {
  const id = turns?.bindingId;
  turns = id ? Object.assign(new Turns(), { bindingId: id }) : undefined;
}

/**
 * Runs `work` between `BEGIN` and `COMMIT`, or rolls back if it throws.
 * @template T
 * @param {(send: (op: string) => Promise<any>) => Promise<T>} work Its argument sends a statement's JSON.
 * @param {boolean} isReadOnly
 * @param {(envelope: any) => any} checked Throws an envelope's error.
 * @returns {Promise<T>}
 */
export async function inTransaction(work, isReadOnly, checked) {
  const own = (turns ??= new Turns());
  const turn = own.take();
  if (turn) checked((await turn) ?? {});
  const request = async (/** @type {string} */ op, /** @type {string} */ member) =>
    sendSql(INTERACTIVE, `{"exact_ops":[${op}],${member}}`, WRITE);
  try {
    const begun = checked(await request('{"sql":"BEGIN"}', `"read_only":${isReadOnly}`));
    const member = `"transaction":${begun.transaction}`;
    /** @type {T} */
    let value;
    try {
      value = await work((op) => request(op, `${member},"keep_open":true`));
    } catch (error) {
      await request('{"sql":"ROLLBACK"}', member);
      throw error;
    }
    checked(await request('{"sql":"COMMIT"}', member));
    return value;
  } finally {
    own.pass();
  }
}

/** Whether the statements of `env.DB` join a transaction, as on one SQLite connection. */
export const bindingHasTransaction = () => turns?.bindingId !== undefined;

/**
 * Sends statements of `env.DB` that begin a transaction, or that may belong to one. Returns the host's envelope.
 * @param {string} ops
 * @param {string | undefined} control The first word of the first statement that controls a transaction, in lower case.
 * @returns {Promise<any>}
 */
export async function sendOnBinding(ops, control) {
  const own = (turns ??= new Turns());
  const begins = control === "begin" || (control === "savepoint" && own.bindingId === undefined);
  if (begins) {
    const turn = own.take();
    const refusal = turn && (await turn);
    if (refusal) return refusal;
    own.bindingId = 0;
  }
  // Each request needs the response to the one before it.
  const envelope = own.bindingTail.then(() => continueOnBinding(own, ops, begins));
  own.bindingTail = envelope.catch(() => {});
  return envelope;
}

/** @param {Turns} own @param {string} ops @param {boolean} begins */
async function continueOnBinding(own, ops, begins) {
  const id = own.bindingId || undefined;
  let envelope;
  try {
    envelope = await sendSql(INTERACTIVE_D1, `{"ops":[${ops}]${id ? `,"transaction":${id}` : ""}}`, WRITE);
  } finally {
    // After a failed commit it stays until the rollback, which would otherwise end the next transaction.
    const remains = id && (envelope?.error || envelope?.transaction === undefined);
    const next = remains ? id : envelope?.transaction;
    if (next) own.bindingId = next;
    else if (id || begins) {
      own.bindingId = undefined;
      own.pass();
    }
  }
  return envelope;
}
