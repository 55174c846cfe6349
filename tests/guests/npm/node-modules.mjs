// Uses Node's common modules. The results must be the same in Node and in a bundle.
import assert from "node:assert";
import { createHash } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { EOL } from "node:os";
import path from "node:path";
import querystring from "node:querystring";
import { Readable, Transform } from "node:stream";
import { text } from "node:stream/consumers";
import { StringDecoder } from "node:string_decoder";
import { setTimeout } from "node:timers/promises";
import { parse } from "node:url";
import { format, inherits, inspect, isDeepStrictEqual, promisify, types } from "node:util";
import { gunzipSync, gzipSync } from "node:zlib";
import bcrypt from "bcryptjs";

const ENCODINGS = [undefined, "UTF-8", "hex", "base64", "base64url", "latin1", "utf16le"];
const TEXTS = ["", "\ufeffé€", "abc", "0aFFx1", "+/-_ \nQQ==QQ", "QUJDR", "\ud800"];

function values() {
  const cycle = {};
  cycle.next = cycle;
  const objects = [{ a: 1, b: 2 }, { b: 2, a: 1 }, { a: 1, c: undefined }, cycle, [], new Array(1), null, NaN];
  const collections = [new Set([1, 2]), new Set([2, 1]), new Set([1]), new Map([[1, {}]]), new Map([[1, []]])];
  return [...objects, ...collections, new Date(0), new Date(1), /a/, /b/, Buffer.from("a"), Buffer.from("b")];
}

/** Writes into the middle of a buffer, so that an overrun shows. @param {string} value @param {unknown[]} args */
function write(value, args) {
  const whole = Buffer.alloc(10, 1);
  return [whole.subarray(1, 9).write(value, ...args), whole.toString("hex")];
}
const WRITES = [[], [3], [8], [1, 0], [1, 4], [5, 8], ["UTF-8"], [2, "utf8"], [2, 5, "utf8"], [2, "latin1"]];

/** The bundler renames `write` and `buffers` here, and leaves the other names. */
function functionNames() {
  const write = () => {};
  const arrow = async () => {};
  function buffers() {}
  function declared() {}
  class Fields {
    field = () => {};
    #hidden = () => {};
    hidden = this.#hidden;
  }
  const members = Object.values({ ...new Fields(), property: () => {} });
  return [write, arrow, buffers, declared, ...members].map(({ name }) => name);
}

function buffers() {
  const bytes = Buffer.from([1, 0xef, 0xbb, 0xbf, 0xfb, 0xff, 0xc3, 0xa9, 0x41]).subarray(1);
  const written = Buffer.alloc(3);
  written.write("-_8", 1, "base64url");
  return [
    ENCODINGS.map((encoding) => TEXTS.map((value) => [...Buffer.from(value, encoding)])),
    ENCODINGS.map((encoding) => [
      bytes.toString(encoding),
      bytes.toString(encoding, 3, 7),
      bytes.toString(encoding, -1, 99),
    ]),
    [
      written,
      Buffer.byteLength("é€"),
      Buffer.isBuffer(Buffer.from("a")),
      Buffer.concat([bytes, written]).readUInt32BE(7),
    ],
  ];
}

function passwords() {
  const salted = ["$2a$04$abcdefghijklmnopqrstuu", "$2b$05$ABCDEFGHIJKLMNOPQRSTUu", "$2y$04$......................"];
  const hashes = ["", "pässwörd", "x".repeat(80), "a\0b", "\ud800"].flatMap((password) =>
    salted.map((salt) => bcrypt.hashSync(password, salt)),
  );
  return Promise.all([
    hashes,
    bcrypt.compare("pässwörd", hashes[3]),
    bcrypt.compare("password", hashes[3]),
    bcrypt.compare("", "no hash"),
    bcrypt.hash("new", 4).then((hash) => [hash.slice(0, 7), bcrypt.compareSync("new", hash)]),
    promisify(bcrypt.hash)("callback", salted[0]),
    bcrypt.hash(1, 4).catch(String),
    bcrypt.hash("a", "no salt").catch(String),
  ]);
}

export async function observe() {
  function Clock() {}
  Clock.prototype.tick = function () {
    setImmediate(() => this.emit("tick", 1));
    return once(this, "tick");
  };
  inherits(Clock, EventEmitter);
  const upper = new Transform({ transform: (chunk, _, done) => done(null, chunk.toString().toUpperCase()) });
  const decoder = new StringDecoder();
  return {
    buffers: buffers(),
    writes: ["", "ab", "aé€😀z", "😀😀😀", "a\ud800b"].map((value) => WRITES.map((args) => write(value, args))),
    functionNames: functionNames(),
    passwords: await passwords(),
    assert: await (async () => assert.deepStrictEqual(new Set([1]), new Set([2]), "unequal"))().catch(
      (e) => e.message.split("\n")[0],
    ),
    crypto: createHash("sha256").update("a").digest().toString("base64url"),
    events: await new Clock().tick(),
    paths: [path.join("/a", "../b", "c.txt"), path.extname("c.txt"), EOL],
    urls: [querystring.parse("a=1&a=%C3%A9"), parse("https://a.example/b?c=d", true).query],
    stream: await text(Readable.fromWeb(new Response("streamed").body).pipe(upper)),
    decoded: [decoder.write(Buffer.from([0xc3])), decoder.end(Buffer.from([0xa9]))],
    timers: await setTimeout(60_000, "late", { signal: AbortSignal.timeout(1) }).catch((e) => e.name),
    util: [format("%s=%d", "a", 1), inspect(new Map([[1, { a: "b" }]])), types.isUint8Array(Buffer.alloc(1))],
    equal: values().map((first) => values().map((second) => isDeepStrictEqual(first, second))),
    zlib: gunzipSync(gzipSync("packed")).toString(),
    globals: [global === globalThis, typeof process.nextTick],
  };
}
