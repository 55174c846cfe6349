// URLs, headers, bodies and encodings.
import { TEXTS, VALUES, bytesOf, hex, outcome, twenty } from "./inputs.js";

export * from "./web-objects.js";

const PARTS = [
  "href",
  "origin",
  "protocol",
  "username",
  "password",
  "host",
  "hostname",
  "port",
  "pathname",
  "search",
  "hash",
];
const parts = (url) => PARTS.map((part) => url[part]);

export const urls = {
  inputs: [
    "https://example.com",
    "HTTP://User:p@ss:w@EXAMPLE.com:80/a/../b/./c/%2e%2E/?q=a b'#f g`",
    "http://[2001:DB8:0:0:1:0:0:1]:8080/",
    "http://[::ffff:1.2.3.4]",
    "http://0x7f.1/",
    "https://bücher.example/ü?ü#ü",
    "https://日本語。jp",
    "mailto:a@example.com?subject=x y",
    "file:///tmp/../a b",
    "data:text/plain,a b",
    "postgres://u:p@Host:5432/db",
    "  http:\\\\a.example\\b\n ",
    "http://a.example:65536",
    "http://a b/",
    "/relative",
    "http://",
    "http://1.2.3.256",
    "blob:https://example.com/id",
    "wss://a.example:443/?#",
    "x:/.//p",
  ],
  run: (text) => parts(new URL(text)),
};

export const repeatedUrls = {
  inputs: ["https://A.example:443", "http://a.example:8", "http://127.1", "http://1.2.3.256"].flatMap((origin) =>
    ["", "/", "?q", "/p/q?r=1", "/p#h"].map((rest) => origin + rest),
  ),
  run(text) {
    if (!URL.canParse(text)) return URL.canParse(text);
    const changed = Object.assign(new URL(text), { host: "b.example:9", pathname: "/other", search: "x" });
    return [changed, new URL(text), new URL("c", text), new URL(text)].map(parts);
  },
};

export const relativeUrls = {
  inputs: [
    "",
    ".",
    "..",
    "../../../x",
    "x/",
    "/x",
    "//other.example",
    "?q",
    "#h",
    "./a:b",
    "https:x",
    "http:x",
    "\\x",
    "x?y#z",
    "%2e%2e/x",
    "///x",
    "a//b/..",
    " x ",
    "ftp://f",
    "{|}",
  ],
  run: (text) => [
    new URL(text, "https://u@example.com:8/a/b/c?old#old").href,
    URL.canParse(text),
    URL.canParse(text, "x://h"),
  ],
};

export const changedUrls = {
  inputs: [
    ["protocol", "http"],
    ["protocol", "x"],
    ["username", "a@b"],
    ["password", "ü"],
    ["host", "b.example:443"],
    ["host", "b.example"],
    ["hostname", "B.example"],
    ["hostname", "a b"],
    ["port", "80x"],
    ["port", ""],
    ["port", "99999"],
    ["pathname", "x y/../?z"],
    ["pathname", ""],
    ["search", "?a=1&b=ü#"],
    ["search", ""],
    ["hash", "x y"],
    ["hash", ""],
    ["href", "http://c.example/?c=3"],
    ["href", "no"],
    ["search", "??"],
  ],
  run([part, value]) {
    const url = new URL("https://a.example:8/p?q=1#h");
    const params = url.searchParams;
    url[part] = value;
    const before = [url.href, [...params]];
    params.append("n", "a b");
    return [before, url];
  },
};

export const queries = {
  inputs: TEXTS,
  run(text) {
    const params = new URLSearchParams({ z: text, a: 1 });
    params.append(text, "2");
    params.append("z", "last");
    const all = [`${params}`, params.getAll("z"), params.has(text, "2"), params.size];
    params.set("z", "only");
    params.delete("a");
    params.sort();
    return [all, [...params], [...new URLSearchParams(text)], [...params.keys()], params.get("none")];
  },
};

/** Unlike Node, Workers accept other characters in the value of a header. */
const latin1 = (text) => text.replace(/[\u0100-\uffff]/g, "?");

export const headers = {
  inputs: TEXTS,
  async run(text) {
    const all = new Headers([
      ["B", "1"],
      ["Set-Cookie", "a=1"],
      ["set-cookie", "b=2"],
      ["b", "2"],
      ["A", " 0 "],
    ]);
    const changes = [await outcome(() => all.append("X", latin1(text))), await outcome(() => all.set(text, "v"))];
    all.delete("a");
    return [
      changes,
      [...all],
      all.get("B"),
      all.get("set-cookie"),
      all.getSetCookie(),
      all.has("a"),
      [...new Headers(all).keys()],
    ];
  },
};

export const headerCharacters = {
  inputs: twenty((n) => n * 14),
  /** What becomes of each character up to U+0117 in a name or a value: alone, at either end, and in the middle. */
  run(first) {
    const stored = (init) => {
      try {
        return [...new Headers(init)];
      } catch (error) {
        return error.name;
      }
    };
    const characters = Array.from({ length: 14 }, (_, n) => String.fromCharCode(first + n));
    const texts = characters.flatMap((c) => [c, `${c}a`, `a${c}`, `a${c}a`]);
    return texts.map((text) => [stored({ [text]: "v" }), stored({ name: latin1(text) })]);
  },
};

export const encodings = {
  inputs: TEXTS,
  async run(text) {
    const bytes = new TextEncoder().encode(text);
    const into = new TextEncoder().encodeInto(text, new Uint8Array(5));
    return [
      hex(bytes),
      into,
      new TextDecoder().decode(bytes),
      await outcome(() => btoa(text)),
      await outcome(() => atob(text)),
    ];
  },
};

export const decodings = {
  inputs: twenty((n) => n),
  async run(n) {
    const bytes = bytesOf(n);
    const decoder = new TextDecoder();
    const pieces =
      [...bytes].map((byte) => decoder.decode(Uint8Array.of(byte), { stream: true })).join("") + decoder.decode();
    const strictly = await outcome(() => new TextDecoder("utf-8", { fatal: true }).decode(bytes));
    return [new TextDecoder().decode(bytes), pieces, strictly, new TextDecoder("utf-16le").decode(bytes)];
  },
};

export const requests = {
  inputs: twenty((n) => ({
    method: ["post", "GET", "PUT", "patch", "b d"][n % 5],
    body: [undefined, "text", "", '{"a":1}'][n % 4],
    headers: n % 3 ? { "Content-Type": "a/b" } : undefined,
  })),
  async run(init) {
    const request = new Request("https://example.com/a b", init);
    const copy = request.clone();
    const passed = new Request(request, { headers: { x: "1" } });
    return [
      copy.method,
      copy.url,
      [...copy.headers],
      request.bodyUsed,
      await passed.text(),
      [...passed.headers],
      await outcome(() => copy.json()),
      await outcome(() => copy.text()),
      copy.signal.aborted,
    ];
  },
};

export const responses = {
  inputs: twenty((n) => n),
  async run(n) {
    const body = [
      null,
      "é",
      new Uint8Array([1, 2, 3]).subarray(1),
      new URLSearchParams("a=b c"),
      new Blob(["x"], { type: "A/b" }),
    ][n % 5];
    const status = [200, 204, 404, 600][n % 4];
    const shown = async (response) => [
      response.status,
      response.ok,
      [...response.headers],
      response.body === null,
      hex(await response.clone().arrayBuffer()),
      await response.text(),
      response.bodyUsed,
    ];
    const made = [
      () => new Response(body, { status }),
      () => Response.json(VALUES[n], { status }),
      () => Response.redirect("https://example.com", 300 + n),
    ];
    return Promise.all(made.map((make) => outcome(() => shown(make()))));
  },
};

export const blobs = {
  inputs: TEXTS,
  async run(text) {
    const blob = new Blob([`(${text}`, new Uint8Array([33]), new Blob([")"])], { type: "Text/Plain" });
    const file = new File([blob], "a.txt", { lastModified: 7 });
    return [
      blob.size,
      blob.type,
      await blob.text(),
      hex(await blob.slice(2, -1).arrayBuffer()),
      file.name,
      file.lastModified,
      `${file}`,
      await new Response(blob.stream()).text(),
    ];
  },
};

export const forms = {
  inputs: twenty((n) => n),
  async run(n) {
    const form = new FormData();
    form.append("text", `(${TEXTS[n]})`);
    form.append("file", new Blob([bytesOf(n)], { type: "image/png" }), `ü ${n}.png`);
    form.append("text", n);
    const read = await new Response(form).formData();
    const file = read.get("file");
    const plain = await new Response(new URLSearchParams({ a: TEXTS[n] })).formData();
    return [
      read.getAll("text"),
      file.name,
      file.type,
      hex(await file.arrayBuffer()),
      [...plain],
      await outcome(() => new Response("a").formData()),
    ];
  },
};

export const signals = {
  inputs: VALUES,
  async run(reason) {
    const seen = [];
    const controller = new AbortController();
    const { signal } = controller;
    const removed = () => seen.push("removed");
    signal.addEventListener("abort", (event) => seen.push(event.type, event.target === signal), { once: true });
    signal.addEventListener("abort", removed);
    signal.removeEventListener("abort", removed);
    const any = AbortSignal.any([signal, new AbortController().signal]);
    controller.abort({ reason });
    controller.abort("again");
    const timeout = AbortSignal.timeout(1);
    await new Promise((resolve) => setTimeout(resolve, 5));
    return [
      seen,
      any.reason,
      timeout.reason.name,
      AbortSignal.abort().reason.name,
      await outcome(() => timeout.throwIfAborted()),
    ];
  },
};
