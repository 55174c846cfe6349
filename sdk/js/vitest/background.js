// @ts-check
// `waitUntil` on the event loop of Node.js.

/** @type {Promise<PromiseSettledResult<unknown>[]>[]} */
const pending = [];

/** @param {Promise<unknown>} promise */
export function waitUntil(promise) {
  pending.push(Promise.allSettled([promise]));
}

/** Waits for the promises of `waitUntil`, including those that are added meanwhile, and throws the first rejection. */
export async function settled() {
  const outcomes = [];
  while (pending.length > 0) outcomes.push(...(await Promise.all(pending.splice(0))).flat());
  const failure = outcomes.find((outcome) => outcome.status === "rejected");
  if (failure) throw failure.reason;
}
