// `node:assert`. unenv's errors have no message, and it compares objects by their JSON.
const { isDeepEqual } = require("deep-equal:");
const { inspect } = require("node:util");

class AssertionError extends Error {
  name = "AssertionError";
  code = "ERR_ASSERTION";

  /** @param {{ message?: string, actual?: unknown, expected?: unknown, operator?: string }} options */
  constructor({ message, actual, expected, operator }) {
    super(message ?? `${inspect(actual)} ${operator} ${inspect(expected)}`);
    Object.assign(this, { actual, expected, operator, generatedMessage: message === undefined });
  }
}

/** @type {(operator: string, holds: (actual: any, expected: any) => unknown) => (...args: any[]) => void} */
const assertion = (operator, holds) => (actual, expected, message) => {
  if (holds(actual, expected)) return;
  throw message instanceof Error ? message : new AssertionError({ message, actual, expected, operator });
};

/** Whether an error is of a class, or matches a pattern, an object or a predicate. @param {any} error @param {any} expected */
function matches(error, expected) {
  if (expected === undefined || typeof expected === "string") return true;
  if (expected instanceof RegExp) return expected.test(String(error));
  if (typeof expected === "function") {
    if (expected.prototype && error instanceof expected) return true;
    return expected !== Error && !(expected.prototype instanceof Error) && expected(error) === true;
  }
  const keys = [...Object.keys(expected), ...(expected instanceof Error ? ["name", "message"] : [])];
  const isPattern = (key) => expected[key] instanceof RegExp && typeof error?.[key] === "string";
  return keys.every((key) =>
    isPattern(key) ? expected[key].test(error[key]) : isDeepEqual(error?.[key], expected[key], true),
  );
}

/** These return the error in a list, which is empty without one. @param {() => unknown} run */
function thrownBy(run) {
  try {
    run();
    return [];
  } catch (error) {
    return [error];
  }
}
const rejectionOf = (/** @type {any} */ run) =>
  (typeof run === "function" ? run() : run).then(
    () => [],
    (error) => [error],
  );

/** @type {(operator: string, errors: unknown[], expected?: unknown, message?: string) => void} */
function expectError(operator, errors, expected, message) {
  if (errors.length === 0) throw new AssertionError({ message: message ?? "Missing expected exception.", operator });
  assertion(operator, matches)(errors[0], expected, message);
}

/** @type {typeof expectError} */
function expectNoError(operator, errors, expected, message = "Got unwanted exception.") {
  if (errors.length > 0)
    throw matches(errors[0], expected) ? new AssertionError({ message, actual: errors[0], operator }) : errors[0];
}

// biome-ignore lint/suspicious/noDoubleEquals: `assert.equal` is defined by it.
const isLooselyEqual = (a, b) => a == b || Object.is(a, b);
const isTruthy = assertion("==", Boolean);
const ok = (/** @type {unknown} */ value, message = "Assertion failed") => isTruthy(value, true, message);

const assert = Object.assign(ok, require("unenv/node/assert").default, {
  AssertionError,
  ok,
  fail: (message = "Failed") => assertion("fail", () => false)(undefined, undefined, message),
  ifError: (/** @type {unknown} */ value) => assertion("ifError", isLooselyEqual)(value, null),
  equal: assertion("==", isLooselyEqual),
  notEqual: assertion("!=", (a, b) => !isLooselyEqual(a, b)),
  strictEqual: assertion("strictEqual", Object.is),
  notStrictEqual: assertion("notStrictEqual", (a, b) => !Object.is(a, b)),
  deepEqual: assertion("deepEqual", (a, b) => isDeepEqual(a, b, false)),
  notDeepEqual: assertion("notDeepEqual", (a, b) => !isDeepEqual(a, b, false)),
  deepStrictEqual: assertion("deepStrictEqual", (a, b) => isDeepEqual(a, b, true)),
  notDeepStrictEqual: assertion("notDeepStrictEqual", (a, b) => !isDeepEqual(a, b, true)),
  match: assertion("match", (text, pattern) => typeof text === "string" && pattern.test(text)),
  doesNotMatch: assertion("doesNotMatch", (text, pattern) => typeof text === "string" && !pattern.test(text)),
  throws: (run, ...rest) => expectError("throws", thrownBy(run), ...rest),
  doesNotThrow: (run, ...rest) => expectNoError("doesNotThrow", thrownBy(run), ...rest),
  rejects: async (run, ...rest) => expectError("rejects", await rejectionOf(run), ...rest),
  doesNotReject: async (run, ...rest) => expectNoError("doesNotReject", await rejectionOf(run), ...rest),
});
const strict = Object.assign(ok.bind(undefined), assert, {
  equal: assert.strictEqual,
  notEqual: assert.notStrictEqual,
  deepEqual: assert.deepStrictEqual,
  notDeepEqual: assert.notDeepStrictEqual,
});
module.exports = Object.assign(assert, { strict: Object.assign(strict, { strict }) });
