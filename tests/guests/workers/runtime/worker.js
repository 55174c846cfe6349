// Each case is an expression and a text that its result, or its error, must contain. The response lists the mismatches.
import { EmailMessage } from "cloudflare:email";
import { PipelineTransformationEntrypoint } from "cloudflare:pipelines";
import { DurableObject, tracing } from "cloudflare:workers";
import { NonRetryableError } from "cloudflare:workflows";
import { createRequire } from "node:module";
import { Writable } from "node:stream";
import aliased from "node-fetch";
import { basename } from "paths";
import font from "./client/font.dat";
import page from "./client/page.js";
import unused from "./unused.wasm";

// Frameworks do all of this at the top level.
WebAssembly.compile(new Uint8Array()).then(WebAssembly.instantiate);
const sink = new Writable();
const { getBuiltinModule: load } = process;

/** @param {Request} request @param {any} context */
const cases = (request, context) => [
  [() => page, "export default 1;"],
  [() => [font.byteLength, aliased, basename("a/b"), globalThis.RELEASE], "3,1,b,v1"],
  [() => <p>text</p>, "p,,text"],
  [() => [load("node:process") === process, typeof load("absent")], "true,undefined"],
  [() => load("node:querystring").stringify({ a: 1 }), "a=1"],
  [() => process.getBuiltinModule("crypto").createHash("md5").digest("hex"), "d41d8cd9"],
  [() => createRequire("/")("node:util").format("%d%%", 5), "5%"],
  [() => [request.cf.country, new Request(request).cf.country, typeof new Request(request.url).cf], "XX,XX,undefined"],
  [
    async () => {
      let state = "delayed";
      const registry = new FinalizationRegistry(() => (state = "at once"));
      registry.register({}, 1);
      await scheduler.wait(1);
      return [state, registry];
    },
    "delayed",
  ],
  [() => typeof tracing, "undefined"],
  [() => new Headers({ "set-cookie": "a=1" }).getAll("Set-Cookie"), "a=1"],
  [() => typeof new (load("node:net").Socket)(), "object"],
  [() => new (load("node:net").Socket)().connect(1), "which is not available"],
  [() => navigator.userAgent, "Cloudflare-Workers"],
  [() => scheduler.wait(1).then(() => "waited"), "waited"],
  [() => sink.write("a"), "npm install --save-dev readable-stream@4"],
  [
    () => [typeof WebAssembly, typeof HTMLRewriter, typeof PipelineTransformationEntrypoint],
    "undefined,function,undefined",
  ],
  [() => new WebAssembly.Instance(unused), "Rust or Go function"],
  [() => unused.exports, "imports WebAssembly"],
  // The CLI cannot see these uses, so the script has the plain engine.
  [() => new Function("return WebSocketPair")(), "set `build.engine`"],
  [() => Reflect.get(context, "exports").default, "needs the extended engine"],
  [() => typeof Reflect.get(context, "exports").Absent, "undefined"],
  [() => WebAssembly.instantiate(font), "Rust or Go function"],
  [() => import("./absent.wasm"), "Rust or Go function"],
  [() => new EmailMessage(), "HTTP API"],
  [() => typeof DurableObject, "function"],
  [() => new NonRetryableError("no"), "NonRetryableError: no"],
  [() => crypto.subtle.generateKey({ name: "RSA-OAEP" }, true, ["encrypt"]), "use ECDH"],
  [() => new Intl.DurationFormat("en", { style: request.method }), ": Intl.DurationFormat is not a function"],
  [
    () => crypto.subtle.absent(page ? Math.abs(1) : [2], request.a?.b() ?? Math.PI),
    ": subtle.absent is not a function",
  ],
  [() => Math.abs(request.absent()), ": absent is not a function"],
  [() => Math.abs(1)(Math.PI), ": not a function"],
  [() => [1].map(Math.PI), ": not a function"],
  [() => [...new Intl.Segmenter().segment("👨‍👩‍👧e\u0301🇩🇪".repeat(3000))].length, "9000"],
];

export default {
  /** @param {Request} request @param {unknown} _env @param {unknown} context */
  async fetch(request, _env, context) {
    const mismatches = [];
    for (const [run, expected] of cases(request, context)) {
      const actual = await Promise.try(run).then(String, String);
      if (!actual.includes(expected)) mismatches.push({ expected, actual });
    }
    return Response.json(mismatches);
  },
};
