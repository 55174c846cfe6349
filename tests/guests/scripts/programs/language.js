// The language itself, and the order in which things happen.
import { NUMBERS, TEXTS, VALUES, outcome, twenty } from "./inputs.js";

export * from "./intl.js";

export const echo = { inputs: VALUES, run: (value) => [value, JSON.stringify(value, null, 2)] };

export const numbers = {
  inputs: NUMBERS,
  run: (n) => [
    `${n}`,
    n.toFixed(2),
    n.toPrecision(4),
    n.toExponential(3),
    Math.round(n),
    n | 0,
    n >>> 1,
    Math.sqrt(n),
    Math.fround(n),
    (n | 0).toString(7),
  ],
};

export const strings = {
  inputs: TEXTS,
  run: (text) => [
    text.toUpperCase(),
    text.toLowerCase(),
    text.normalize("NFKD"),
    [...text].length,
    text.trim().padStart(9, "ab"),
    text.split(/\s+/),
    text.at(-1),
  ],
};

export const expressions = {
  inputs: TEXTS,
  run: (text) => [
    text.match(/\p{L}+/gu),
    text.replace(/(?<first>\w)(?=\w)/, "[$<first>]"),
    /(?<!\d)[.,]/.exec(text)?.index,
    text.search(/[^\x00-\x7f]/),
  ],
};

export const dates = {
  inputs: twenty((n) => (n - 5) * 98765432109),
  run(time) {
    const date = new Date(time);
    const later = new Date(Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 13, 31));
    return [
      date,
      date.toUTCString(),
      date.getUTCDay(),
      later,
      Date.parse(date.toUTCString()),
      Date.parse(date.toISOString().slice(0, 10)),
    ];
  },
};

export const bigIntegers = {
  inputs: twenty((n) => n * 7),
  run(n) {
    let product = 1n;
    for (let factor = 2n; factor <= n; factor++) product *= factor;
    return [`${product}`, (product % 1000003n).toString(16), `${BigInt.asIntN(64, product - 1n)}`];
  },
};

export const collections = {
  inputs: TEXTS,
  run(text) {
    const counts = new Map();
    for (const c of text) counts.set(c, (counts.get(c) ?? 0) + 1);
    return [[...counts].sort((a, b) => b[1] - a[1]), [...new Set(text)].toReversed(), Object.fromEntries(counts)];
  },
};

export const classes = {
  inputs: twenty((n) => n),
  run(n) {
    class Sequence {
      static #made = 0;
      #length = n + Sequence.#made++;
      *[Symbol.iterator]() {
        for (let [a, b, left] = [0, 1, this.#length]; left-- > 0; [a, b] = [b, a + b]) yield a;
      }
    }
    const depth = (left) => (left === 0 ? 0 : 1 + depth(left - 1));
    return [
      [...new Sequence()],
      [...new (class extends Sequence {})()],
      depth(n * 25),
      new Proxy({}, { get: (_, key) => key + n }).key,
    ];
  },
};

export const order = {
  inputs: twenty((n) => [n % 3, (n * 7) % 5, n % 2].map((delay) => delay * 4)),
  async run(delays) {
    const seen = [];
    // Use a single delay, because Node's order for different delays depends on timing.
    const timers = delays.map(
      (_, at) => new Promise((resolve) => setTimeout((word) => resolve(seen.push(word)), delays[0], `timer ${at}`)),
    );
    clearTimeout(setTimeout(() => seen.push("cleared"), 0));
    queueMicrotask(() => seen.push("microtask"));
    Promise.reject(1)
      .catch(() => seen.push("caught"))
      .finally(() => seen.push("finally"));
    seen.push("now");
    await Promise.all(timers);
    await new Promise((resolve) => {
      const interval = setInterval(
        () => seen.push("again") > 8 + (delays[1] % 3) && resolve(clearInterval(interval)),
        1,
      );
    });
    return seen;
  },
};

export const clones = {
  inputs: VALUES,
  async run(value) {
    const original = {
      value,
      date: new Date(5),
      map: new Map([[1, value]]),
      set: new Set([value]),
      bytes: new Uint16Array([1, 2]).subarray(1),
      error: new RangeError("far"),
      pattern: /a/gi,
    };
    original.self = original;
    const { self, ...copy } = structuredClone(original);
    const shared = copy.map.get(1) === copy.value && self.self === self;
    return [
      copy,
      shared,
      copy.value === value,
      [...copy.set],
      `${copy.error} ${copy.pattern}`,
      await outcome(() => structuredClone({ value, f() {} })),
    ];
  },
};

/** Equal values appear in several representations: integer and float, flat and concatenated string. */
const comparable = () => [
  ...[undefined, null, true, false, 0, -0, 1, new Float64Array([1])[0], NaN, 1n, 2n ** 80n, "", "1", [1, ""].join("")],
  ...["é1日".slice(1, 2), "x".repeat(20000), "x".repeat(10000) + "x".repeat(10000), Symbol.iterator, Math, {}],
];

export const equality = {
  inputs: twenty((n) => n),
  run(n) {
    const a = comparable()[n];
    return comparable().map((b) => [a === b, a !== b, a === b ? "same" : "other", a !== b ? "other" : "same"]);
  },
};

export const fields = {
  inputs: twenty((n) => n),
  run(n) {
    const refusing = new Proxy({}, { defineProperty: () => false });
    const target = [{ old: 0 }, Object.preventExtensions({ old: 0 }), Object.freeze({ old: 0 }), [], refusing][n % 5];
    function Base() {
      return target;
    }
    class Derived extends Base {
      [["old", "added", 0, 3][n % 4]] = n;
    }
    return outcome(() => Object.getOwnPropertyDescriptors(new Derived()));
  },
};

/** Code in which a `let` or `const` is initialised on some paths only. `flag` chooses the path. */
const DEAD_ZONES = [
  "if (flag) x; let x = 1; return x",
  "if (flag) x = 2; let x = 1; x++; return x",
  "const x = flag ? x : 1; return x",
  "if (flag) typeof x; let x; return typeof x",
  "switch (flag) { case 0: let x = 1; case 1: return x }",
  "for (let i = 0; ; i++) switch (i) { case 0: let x = 1; if (flag) continue; default: return x }",
  "for (let i = 0; i < 2; i++) { if (i && flag) return x; let x = i } return 1",
  "for (const x of flag ? x : [1]) return x",
  "for (const x in flag ? x : [1]) return x",
  "for (let i = 0; i < 2; i++) { let { x } = i && flag ? x : { x: i } } return 1",
  "let [x = y, y = 2] = flag ? [] : [1]; return x + y",
  "return ((x = y, y = 2) => x + y)(flag ? undefined : 1)",
  "switch (0) { case 0: let y = flag && z; let z = 1; case 1: try { return z } finally { y++ } }",
  "let n = 0; for (let i = 0; i < 2; i++) { try { if (i && flag) x } finally { n++ } let x = n } return n",
  "let x = 1; try { let x = 2; if (flag) throw x } catch (thrown) { x += thrown } return x",
  "const read = () => x; if (flag) read(); let x = 1; return read()",
  "if (flag) eval('x'); let x = 1; return x",
  "with (flag ? {} : { x: 2 }) x; let x = 1; return x",
  "class A extends (flag ? A : Object) { constructor() { super(); this.x = 1 } } return new A().x",
  `${twenty((n) => `let [a${n}, b${n}, c${n}, d${n}] = [${n}];`).join("")} if (flag) x; let x = a19; return x`,
];

export const deadZones = {
  inputs: twenty((n) => n),
  run: (n) => Promise.all([0, 1].map((flag) => outcome(() => new Function("flag", DEAD_ZONES[n])(flag)))),
};

export const branches = {
  inputs: twenty((n) => n),
  run(n) {
    const a = comparable()[n];
    const tests = ["typeof a === 'string'", "typeof a !== 'object'", "!a", "n < 7", "n >= 7", "a ?? 0", "a === 1"];
    const long = "n += 1;".repeat(100);
    const code = (test) => `const r = [!!(${test}), (${test}) || 2, (${test}) ? 3 : 4]; if (${test}) { ${long} }`;
    return tests.map((test) => new Function("a", "n", `${code(test)} return [r.map((x) => typeof x), r[2], n]`)(a, n));
  },
};

export const parsedNumbers = {
  inputs: twenty((n) => "9876543210123456789".slice(0, n) || "0"),
  run: (digits) => [digits, `-${digits}`, `${digits}.5`, `${digits}E1`].map((text) => `${1 / JSON.parse(text)}`),
};

export const errorGetters = {
  inputs: TEXTS,
  run(text) {
    class Invalid extends Error {
      issues = [text];
      get name() {
        return (this.kind ??= `Invalid${this.issues?.length}`);
      }
      get message() {
        return (this.summary ??= `${JSON.stringify(this.issues)}`);
      }
    }
    const error = new Invalid();
    Error.captureStackTrace(error);
    const replaced = Object.assign(new Invalid(), { stack: text });
    return [error.name, error.message, error.stack.split(":")[0], replaced.stack];
  },
};
