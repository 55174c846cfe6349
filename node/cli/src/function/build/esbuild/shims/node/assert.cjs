// unenv's `assert`, whose errors have no message and which compares objects by their JSON.
const { isDeepStrictEqual } = require("node:util");
const original = require("unenv/node/assert").default;

function ok(value, message = "Assertion failed") {
  if (value) return;
  if (message instanceof Error) throw message;
  throw Object.assign(new original.AssertionError({ message }), { name: "AssertionError", message });
}

module.exports = Object.assign(ok, original, {
  ok,
  strictEqual: (actual, expected, message) => ok(Object.is(actual, expected), message),
  deepStrictEqual: (actual, expected, message) => ok(isDeepStrictEqual(actual, expected), message),
  notDeepStrictEqual: (actual, expected, message) => ok(!isDeepStrictEqual(actual, expected), message),
});
