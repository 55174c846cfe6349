// Inputs that several programs share.
export const twenty = (make) => Array.from({ length: 20 }, (_, n) => make(n));

export const TEXTS = [
  "",
  "a",
  "Hello, World!",
  "  spaces  and\ttabs ",
  "line\nbreak\r\n",
  "ä ö ü ß",
  "İstanbul ǅ ﬁ",
  "日本語のテキスト",
  "😀 👨‍👩‍👧",
  "\ufeffmarked",
  "half \ud83d of a pair",
  "nul\0byte",
  "a+b=c&d=e",
  "%41%zz%e2%82%ac%ff",
  "\"quotes\" 'and' \\",
  "<b>&amp;</b>",
  "e\u0301 é",
  "1,234.50 €",
  "~!*()_-.",
  "x".repeat(3000),
];

export const NUMBERS = [
  0,
  1,
  -1,
  0.1,
  0.5,
  1.005,
  2.5,
  -2.5,
  255,
  1e21,
  1e-7,
  123456.789,
  2 ** 31,
  2 ** 53 - 1,
  -(2 ** 32),
  1 / 3,
  5e-324,
  1.7e308,
  99.995,
  42,
];

export const VALUES = [
  null,
  true,
  0,
  -1.5,
  "text",
  "é😀",
  [],
  {},
  [1, [2, [3]]],
  { a: { b: { c: null } } },
  { 2: "b", 1: "a", z: 0 },
  [null, false, ""],
  { name: "Ada", age: 36 },
  { name: "", age: -1 },
  { name: "Bo", age: 7, tags: ["x", "y"] },
  { name: 5 },
  { name: "Cy", age: "8", email: "cy@example.com" },
  { name: "Di", age: 1.5, email: "no" },
  1e21,
  { "": [{}] },
];

/** Bytes derived from a number. Many are not valid UTF-8. */
export const bytesOf = (n) =>
  Uint8Array.from(
    { length: n * 3 },
    (_, at) =>
      [0x41, 0xc3, 0xa9, 0xe2, 0x82, 0xac, 0xf0, 0x9f, 0x98, 0x80, 0xed, 0xff, 0xd8][(at * (1 + (n % 4)) + n) % 13],
  );

export const hex = (buffer) =>
  Array.from(new Uint8Array(buffer), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** A function's result, or the name of the error that it throws. */
export async function outcome(work) {
  try {
    return await work();
  } catch (error) {
    return `throws ${error?.name ?? error}`;
  }
}
