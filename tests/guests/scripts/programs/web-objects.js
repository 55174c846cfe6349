// Host names, legacy encodings, compression, events, messages and clones.
import { TEXTS, VALUES, bytesOf, hex, outcome, twenty } from "./inputs.js";

const words = (text) => text.split(" ");

export const hostsAndDrives = {
  inputs: [
    ...words(
      "faß.de ＧＯ．com a\u2060b.com ☃.net שלום.il a\u200db.de \ufdd0.com a_b.example. %41.com 1.2.3 a.09 [1::]",
    ).map((host) => `https://${host}/`),
    ...words("C|/x /x ../../.. //D:/x //host/x /E:/.. ?q file:y"),
  ],
  run: (text) => new URL(text, "file:///C:/a/b").href,
};

const SAMPLES = [
  ["sjis", "93fa967b8cea41b1"],
  ["euc-jp", "c6fccbdc8eb141"],
  ["iso-2022-jp", "411b2442467c4b5c1b284242"],
  ["gb18030", "d6d09439fc3641"],
  ["big5", "a4a4a4e541"],
  ["euc-kr", "c7d1b1db41"],
  ["UTF-16BE", "feff0041d83dde00"],
  [" koi8-r ", "cdc9d2"],
  ["greek", "e1e2e3"],
  ["utf-7", "41"],
];

export const legacyEncodings = {
  inputs: twenty((n) => [...SAMPLES[n % 10], n < 10 ? 1 : 3]),
  run([label, sample, size]) {
    const bytes = Uint8Array.from(sample.match(/../g), (byte) => parseInt(byte, 16));
    const decoder = new TextDecoder(label, { fatal: true });
    let text = "";
    for (let at = 0; at < bytes.length; at += size)
      text += decoder.decode(bytes.slice(at, at + size), { stream: true });
    return [decoder.encoding, text + decoder.decode(), decoder.decode(bytes)];
  },
};

const through = (data, ...streams) =>
  new Response(streams.reduce((all, next) => all.pipeThrough(next), new Blob([data]).stream())).arrayBuffer();

export const compression = {
  inputs: twenty((n) => n),
  async run(n) {
    const format = ["gzip", "deflate", "deflate-raw"][n % 3];
    const text = `(${TEXTS[n]})`.repeat(n * n);
    const packed = new Uint8Array(await through(text, new CompressionStream(format)));
    const unpacked = await through(packed, new DecompressionStream(format));
    const fails = (data) => through(data, new DecompressionStream(format)).catch(() => "fails");
    return [
      new TextDecoder().decode(unpacked) === text.toWellFormed(),
      await fails(packed.slice(0, -1)),
      await fails(new Uint8Array(9).fill(255)),
      hex(await through(Uint8Array.of(75, 76, 132, 1, 0), new DecompressionStream("deflate-raw"))),
      await outcome(() => new CompressionStream("zip")),
    ];
  },
};

export const listeners = {
  inputs: twenty((n) => ({ once: !!(n & 1), cancelable: !!(n & 2), stops: !!(n & 4), aborts: !!(n & 8), detail: n })),
  run(options) {
    const [target, controller, seen] = [new EventTarget(), new AbortController(), []];
    const first = (event) => {
      seen.push(event.detail, event.eventPhase, event.currentTarget === target, event.isTrusted);
      event.preventDefault();
      if (options.stops) event.stopImmediatePropagation();
      if (options.aborts) controller.abort();
    };
    target.addEventListener("a", first, options);
    target.addEventListener("a", first, options);
    target.addEventListener("a", { handleEvent: () => seen.push("second") }, { signal: controller.signal });
    controller.signal.onabort = () => seen.push("replaced");
    controller.signal.onabort = (event) => seen.push(event.isTrusted);
    return [[1, 2].map(() => target.dispatchEvent(new CustomEvent("a", options))), seen];
  },
};

export const messages = {
  inputs: VALUES,
  async run(value) {
    const [outer, inner, seen] = [new MessageChannel(), new MessageChannel(), []];
    const { buffer } = bytesOf(2);
    inner.port1.postMessage("before the transfer");
    outer.port1.postMessage({ value, buffer }, [buffer, inner.port2]);
    inner.port1.postMessage("after it");
    const { data, ports } = await new Promise((resolve) => (outer.port2.onmessage = resolve));
    await new Promise((resolve) => {
      ports[0].onmessage = (event) => {
        queueMicrotask(() => seen.push("microtask"));
        if (seen.push(event.data) > 1) resolve();
      };
    });
    const refused = await outcome(() => outer.port1.postMessage(() => {}));
    for (const { port1 } of [outer, inner]) port1.close();
    return [data.value, hex(data.buffer), buffer.byteLength, seen, refused];
  },
};

export const transfers = {
  inputs: VALUES,
  async run(value) {
    const bytes = bytesOf(3);
    const transfer = [bytes.buffer];
    const refused = await outcome(() => structuredClone([bytes, Promise.resolve()], { transfer }));
    const blob = new Blob(["text"], { type: "a/b" });
    const original = [bytes.subarray(2), new DataView(bytes.buffer, 1, 2), new URIError("a", { cause: value }), blob];
    const [part, view, error, copy] = structuredClone(original, { transfer });
    return [
      [refused, bytes.length, hex(part), part.buffer === view.buffer, view.byteLength],
      [error instanceof URIError, error.message, error.cause],
      [copy === blob, copy.type, await copy.text()],
    ];
  },
};

export const measures = {
  inputs: twenty((n) => n),
  async run(n) {
    performance.mark("a", { startTime: n });
    performance.mark("b", { startTime: 30, detail: n });
    performance.measure("m", "a", "b");
    performance.measure("m", { start: "b", duration: n });
    performance.measure("m", { end: 50, duration: n });
    const entries = performance.getEntriesByName("m").map(({ startTime, duration }) => [startTime, duration]);
    performance.clearMarks("a");
    performance.clearMeasures();
    const rest = performance.getEntriesByType("mark").map(({ name, detail }) => [name, detail]);
    performance.clearMarks();
    return [entries, rest, await outcome(() => performance.measure("m", "a"))];
  },
};
