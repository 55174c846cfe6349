// Non-standard members of global objects.
import { chunked, errorClass, generator, outcome, outcomes, pattern } from "../helpers.js";

const result = async (stream) => [new Uint8Array(await stream.digest).toHex(), `${stream.bytesWritten}`];

export default {
  "DigestStream hashes a piped stream": (_env, _ctx, seed) => {
    const { below } = generator(seed);
    return outcomes(["md5", "SHA-1", "sha-256", "SHA-384", { name: "SHA-512" }], async (algorithm) => {
      const stream = new crypto.DigestStream(algorithm);
      await chunked(pattern(below(5000)), 100 + below(900)).pipeTo(stream);
      return result(stream);
    });
  },
  "DigestStream takes text and a reused buffer": async () => {
    const stream = new crypto.DigestStream("SHA-256");
    const writer = stream.getWriter();
    const bytes = pattern(9);
    for (const chunk of ["é", bytes.buffer, bytes.subarray(2, 5)]) await writer.write(chunk);
    bytes.fill(0);
    await writer.close();
    return result(stream);
  },
  "DigestStream reports errors": async () => {
    const stream = new crypto.DigestStream("SHA-256");
    stream.abort(new Error("stopped"));
    return [await outcome(() => stream.digest), await errorClass(() => new crypto.DigestStream("none"))];
  },
  "RegExp remembers the last successful match": () =>
    [
      () => /(y+)(x)?/.test("on yyyy-MM"),
      () => /(absent)/.test("text"),
      () => /(a)(b)/.exec("cabd").shift(),
      () => "a1b2c".match(/(\d)/g),
      () => "a3b4c".replace(/(\d)/g, "<$1>"),
      () => "a5b".replace(/(\d)/, () => RegExp.$1 * 2),
      () => "a6b".search(/(\d)/),
    ].map((run) => [run(), RegExp.$1, RegExp.$2, RegExp.lastMatch, RegExp.leftContext, RegExp.rightContext]),
};
