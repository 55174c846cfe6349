// What the runtime tells the host about the open turn, and the work that is due at the turn's end.

/** Operations of `durable_transaction`. */
export const [KEEP_DELETE_ALL, NO_ALARM_RETRY] = [4, 5];
export const [BEGIN_EARLIER_CALLS, END_EARLIER_CALLS] = [6, 7];
export const [BEGIN_DELETING, END_DELETING] = [8, 9];

/** @type {(() => void)[]} They run once, before the turn is sealed, and must not run code of the script. */
export const atTurnEnd = [];

export let hasAwaitedDeleteAll = false;

/** Call this in `deleteAll`, so that the microtask runs before any code that awaits it. */
export async function noteDeleteAll() {
  await undefined;
  hasAwaitedDeleteAll = true;
  atTurnEnd.push(() => (hasAwaitedDeleteAll = false));
}
