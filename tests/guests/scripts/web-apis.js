// Web APIs that Node 20 lacks, their use at the top level, and bad input. Each case returns JSON.
import { deflateRawSync, gunzipSync, gzip, gzipSync, inflateRawSync } from "node:zlib";

// This script is not bundled, so it has no `Buffer`, with which node:zlib joins its output.
globalThis.Buffer = { concat: (chunks) => Uint8Array.from(chunks.flatMap((chunk) => [...chunk])) };

const route = new URLPattern({ pathname: "/books/:id(\\d+)/:rest*" }, { ignoreCase: true });
const decoder = new TextDecoder("shift_jis");
decoder.decode(Uint8Array.of(0x93), { stream: true });
const channel = new MessageChannel();
const early = new Promise((resolve) => (channel.port1.onmessage = resolve));
channel.port2.postMessage("early");
const unused = new CompressionStream("gzip");
const begun = new CompressionStream("gzip").writable.getWriter();
await begun.write(Uint8Array.of(1));

async function failure(work) {
  try {
    await work();
  } catch (error) {
    return `${error.name}: ${error.message}`;
  }
}

const unpack = (...parts) => new Blob(parts).stream().pipeThrough(new DecompressionStream("gzip"));
const textOf = (stream) => new Response(stream).text();

/** About 1 MiB of DEFLATE data that expands to 1 GiB: each match of 258 bytes takes two bits. */
function bomb() {
  const start = deflateRawSync(new Uint8Array(256 * 1024)).subarray(0, 100);
  const bytes = new Uint8Array(1 << 20).fill(start[99]);
  bytes.set(start);
  return bytes;
}

const cases = {
  async topLevel() {
    const late = new Promise((resolve) => (channel.port1.onmessage = resolve));
    channel.port2.postMessage("late");
    const text = await textOf(
      new Blob(["a"]).stream().pipeThrough(unused).pipeThrough(new DecompressionStream("gzip")),
    );
    const stale = await failure(() => begun.close());
    return [decoder.decode(Uint8Array.of(0xfa)), (await early).data, (await late).data, text, stale];
  },

  patterns: async () => [
    route.exec("https://example.com/BOOKS/12/a/é?q").pathname.groups,
    route.test({ pathname: "/books/x" }),
    new URLPattern("http{s}?://*.example.com?q").pathname,
    new URLPattern("(data|blob)://*.example.com?q").pathname,
    new URLPattern("/a/*", "https://example.com").test("b", "https://example.com/a/"),
    (await failure(() => new URLPattern({ pathname: "/(a{2,1})" }))).split(": ", 3),
  ],

  // More than one call to the node, with a character across the boundary.
  longText: () => new TextDecoder("gbk").decode(new Uint8Array(300_001).fill(0xb0, 1)) === `\0${"鞍".repeat(150_000)}`,

  async zlib() {
    const packed = await new Promise((resolve) => gzip("b", { level: 1 }, (_, result) => resolve(result)));
    const members = new Uint8Array([...gzipSync("a"), ...packed]);
    return [
      new TextDecoder().decode(gunzipSync(members)),
      await failure(() => inflateRawSync(bomb(), { maxOutputLength: 1e5 })),
    ];
  },

  damaged: async () => [
    await failure(() => textOf(unpack(gzipSync("a").subarray(0, -1)))),
    await failure(() => textOf(unpack(gzipSync("a"), "junk"))),
    await failure(() => textOf(unpack("plain text, not gzip"))),
  ],

  async bombIsReadInPart() {
    const reader = new Blob([bomb()]).stream().pipeThrough(new DecompressionStream("deflate-raw")).getReader();
    for (let read = 0; read < 2e6; ) read += (await reader.read()).value.length;
    // Without backpressure, the rest would now fill the memory.
    await new Promise((resolve) => setTimeout(resolve));
    await reader.cancel();
    return true;
  },

  bombIsCollected: () => inflateRawSync(bomb()),

  async openStreams() {
    const open = async () => {
      const writer = new CompressionStream("gzip").writable.getWriter();
      await writer.write(Uint8Array.of(1));
      return writer;
    };
    const writers = [];
    const limit = await failure(async () => {
      for (;;) writers.push(await open());
    });
    await writers[0].abort();
    return [limit, await failure(open)];
  },

  reported() {
    const seen = [];
    addEventListener("error", (event) => {
      seen.push(event.message, event.target === globalThis);
      event.preventDefault();
    });
    reportError(new Error("reported"));
    const target = new EventTarget();
    target.addEventListener("a", () => {
      throw new Error("thrown");
    });
    target.dispatchEvent(new Event("a"));
    return seen;
  },
};

export default (name) => cases[name]();
