// Calls of pure functions. Their results must be those of Node.js.
import modules from "./modules.mjs";

const {
  assert,
  buffer,
  crypto,
  diagnostics_channel,
  events,
  net,
  path,
  punycode,
  querystring,
  stream,
  timers,
  url,
  util,
  zlib,
} = modules;
const { Buffer } = buffer;
const { text } = modules["stream/consumers"];

let seed = 1;
const below = (end) => Math.floor(((seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0) / 2 ** 32) * end);
const joined = (pieces, most) => Array.from({ length: below(most + 1) }, () => pieces[below(pieces.length)]).join("");
const generated = (count, make) => Array.from({ length: count }, make);
const pairs = (list) => list.flatMap((a) => list.map((b) => [a, b]));

const somePath = () => joined(["/", "/", "a/", "b.c", "../", "./", ".d", "\\", "..\\e", "C:"], 5);
const PATHS = generated(120, () => [somePath(), somePath()]);
const ENCODINGS = ["utf8", "hex", "base64", "base64url", "latin1", "ascii", "ucs2"];
const URLS = [
  "https://u:p@Example.com:8080/a/../b?c=1&c=2#d",
  "/a b?x=%zz",
  "//host/a",
  "mailto:a@b",
  "http://[::1]/",
  "http://ä.example/\\a",
];
// biome-ignore format: a list of samples
const ADDRESSES = ["1.2.3.4", "999.0.0.1", "01.2.3.4", "1.2.3", "1.2.3.4\n", "::", "::1", "fe80::1%eth0", "::ffff:1.2.3.4", "1::2::3", "[::1]", ""];

function values() {
  const cycle = { list: [] };
  cycle.list.push(cycle);
  class Point {
    x = 1;
  }
  const hidden = { password: "secret", [util.inspect.custom]: (depth) => `Hidden(${depth})` };
  // biome-ignore format: a list of samples
  return [
    undefined, null, 0, -0, 1, "1", 2n, "it's\n\0", Symbol.for("s"), [], {}, new Array(3), [1, "a", [2, [3, [4]]]], cycle, new Point(), Point,
    { x: 1 }, { x: "1" }, { "a-b": 1, [Symbol.for("s")]: 2, get c() { return 3; } }, { a: { b: { c: { d: 1 } } } }, Object.create(null),
    new Map([["a", { b: 1 }]]), new Set([1]), new Set(), new WeakSet(), new Date(0), /a/g, Object(1), Object("ab"), async function named() {},
    Uint8Array.of(1, 2), Buffer.from("ab"), new Float64Array(1), new ArrayBuffer(2), { hidden }, { [Symbol.toStringTag]: "Date" },
    generated(120, (_, n) => n * 7), generated(9, (_, n) => "ab".repeat(n)), { a: "x".repeat(40), b: "y".repeat(40) }, "line\n".repeat(20),
  ];
}

function decodeInParts(encoding, size) {
  const bytes = Buffer.from("aé€😀z😀", encoding === "ucs2" ? "ucs2" : "utf8").subarray(0, -1);
  const decoder = new modules.string_decoder.StringDecoder(encoding);
  return (
    generated(Math.ceil(bytes.length / size), (_, n) => decoder.write(bytes.subarray(n * size, (n + 1) * size))).join(
      "",
    ) + decoder.end()
  );
}

async function traced() {
  const seen = [];
  const channel = diagnostics_channel.tracingChannel("work");
  for (const event of ["start", "end", "asyncStart", "asyncEnd", "error"])
    diagnostics_channel.subscribe(`tracing:work:${event}`, () => seen.push(event));
  seen.push(
    channel.traceSync(() => 1),
    await channel.tracePromise(() => Promise.reject(2)).catch(String),
  );
  await new Promise((done) => channel.traceCallback((next) => next(null, 3), 0, {}, null, done));
  return seen;
}

const bytes = () => Buffer.from("abcabcé");
const thrower = () => {
  throw new TypeError("bad");
};
const SINGLE = [
  () => [
    bytes().indexOf(Uint8Array.of(98), 2),
    bytes().lastIndexOf(Uint8Array.of(98)),
    bytes().includes(Uint8Array.of(9)),
  ],
  () => [
    bytes().indexOf(""),
    bytes().indexOf("", 3),
    bytes().lastIndexOf(""),
    bytes().indexOf("é"),
    bytes().indexOf("6263", "hex"),
  ],
  () => [bytes().equals(new Uint8Array(bytes())), bytes().copy(new Uint8Array(3)), bytes().compare(Uint8Array.of(98))],
  () => [
    Buffer.alloc(5, Uint8Array.of(1, 2)),
    Buffer.alloc(3, "-_8", "base64url"),
    Buffer.concat([Uint8Array.of(1)], 3),
  ],
  () => [
    Buffer.copyBytesFrom(Uint16Array.of(1, 2), 1),
    bytes().subarray(1, 3).toString(),
    bytes().readBigUInt64LE().toString(),
  ],
  () => [
    buffer.isUtf8(bytes()),
    buffer.isUtf8(Uint8Array.of(255)),
    buffer.isAscii(bytes()),
    buffer.transcode(bytes(), "utf8", "ascii"),
  ],
  () => [new buffer.File(["a"], "b").size, buffer.constants.MAX_STRING_LENGTH],
  () => [
    util.stripVTControlCharacters("\x1b[31ma\x1b[0m"),
    util.toUSVString("\ud800"),
    `${new util.MIMEType('Text/HTML; A=b; c="d;e"')}`,
  ],
  () => [
    util.inspect({ b: { c: 1 }, a: 2 }, { depth: 0, sorted: true }),
    util.inspect({ a: [1] }, { compact: false }),
    util.inspect([[[[[1]]]]], false, null),
  ],
  () => util.promisify(setTimeout)(1, "value"),
  () => util.promisify(util.callbackify(() => Promise.reject(null)))(),
  () => [
    querystring.stringify({ a: [1, "é "], b: null }),
    querystring.parse("a=1&a=%zz+b&__proto__=c"),
    punycode.toASCII("ä.example"),
  ],
  () => [
    url.fileURLToPath("file:///a%20b"),
    url.pathToFileURL("/a#b\\c").href,
    url.domainToASCII("Ä.example"),
    url.domainToUnicode("xn--4ca.example"),
  ],
  () => [
    url.format(new URL(URLS[0]), { auth: false, fragment: false }),
    url.format(new URL(URLS[0])),
    url.urlToHttpOptions(new URL(URLS[0])),
  ],
  () => [
    assert.throws(thrower, TypeError),
    assert.throws(thrower, { message: /bad/ }),
    assert.match("a", /a/),
    assert.ifError(null),
  ],
  () => assert.throws(thrower, RangeError),
  () => assert.throws(() => {}),
  () => assert.rejects(async () => thrower(), /bad/),
  () => modules["assert/strict"].equal(1, "1"),
  () => [
    events.getEventListeners(new events().once("a", thrower), "a").length,
    new events().on("a", thrower).listenerCount("a"),
  ],
  () => [
    events.listenerCount(new events().on("a", thrower), "a"),
    events.setMaxListeners(3, new events()),
    events.defaultMaxListeners,
  ],
  () => new events().emit("error", Object.assign(new Error(), { code: "OWN" })),
  () => [
    modules.module.isBuiltin("node:path"),
    modules.module.isBuiltin("left"),
    typeof modules.module.prototype.require,
  ],
  () =>
    new Promise(
      (done) =>
        clearTimeout(timers.setTimeout(done, 1, "cleared").unref()) ?? timers.setTimeout(done, 5, "kept").refresh(),
    ),
  () =>
    text(
      stream.Readable.from(["a", "b".repeat(300_000)])
        .pipe(zlib.createGzip())
        .pipe(zlib.createUnzip()),
    ).then((all) => all.length),
  () => text(zlib.createGunzip().end(zlib.gzipSync("a").subarray(0, 12))),
  () => [zlib.crc32("abc"), zlib.crc32("c", zlib.crc32("ab")), zlib.constants.Z_SYNC_FLUSH],
  () => text(new Response("web").body.pipeThrough(stream.Duplex.toWeb(new stream.PassThrough()))),
  () => [crypto.hash("sha1", "a"), crypto.createHmac("sha256", "k").update("é", "latin1").digest("base64url")],
  () => modules.http.validateHeaderValue("a", "b\n"),
  () => [util.inspect(new Proxy({ a: 1 }, { get: thrower })).includes("{ a: 1 }"), util.inspect(Array(5000).fill(1))],
  traced,
];

export async function probe() {
  const results = {};
  async function each(name, inputs, call) {
    for (const [index, input] of inputs.entries()) {
      const label = [input].flat().every((it) => typeof it === "string") ? JSON.stringify(input) : index;
      results[`${name} ${label}`] = JSON.stringify([
        await (async () => call(input))().catch((error) => `throws ${error.code}`),
      ]);
    }
  }
  for (const name of ["basename", "dirname", "extname", "isAbsolute", "normalize", "parse"])
    await each(name, PATHS, ([a]) => path[name](a));
  await each("paths", PATHS, ([a, b]) => [
    path.join(a, b),
    path.resolve("/", a, b),
    path.relative(`/${a}`, `/${b}`),
    path.format(path.parse(a)),
  ]);
  await each("inspect", values(), (value) => util.inspect(value));
  await each("format", values().slice(0, 15), (value) => util.format("%s %d %i %f %O %% %c", ...Array(7).fill(value)));
  await each("types", values(), (value) =>
    Object.keys(util.types)
      .filter((name) => util.types[name](value))
      .sort(),
  );
  const [left, right] = [values(), values()];
  const holds = (check, a, b) =>
    (async () => check(a, b))().then(
      () => 1,
      () => 0,
    );
  for (const name of ["deepEqual", "deepStrictEqual"])
    await each(name, left, (a) => Promise.all(right.map((b) => holds(assert[name], a, b))));
  await each("slices", ENCODINGS, (encoding) => [
    bytes()[`${encoding}Slice`](1, 7),
    Buffer.alloc(4)[`${encoding}Write`]("6162", 1, 2),
  ]);
  await each("decoder", ENCODINGS, (encoding) => [1, 2, 3, 5].map((size) => decodeInParts(encoding, size)));
  await each("isIP", ADDRESSES, net.isIP);
  await each("url.parse", URLS, (input) => Object.entries(url.parse(input, true)).sort(([a], [b]) => (a < b ? -1 : 1)));
  await each("url.resolve", pairs(URLS), ([a, b]) => url.resolve(a, b));
  await each("single", SINGLE, (call) => call());
  return results;
}
