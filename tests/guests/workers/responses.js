// Streaming responses of known, unknown and wrong length.
const SIZE = 600_000;

/** Ten bytes in two chunks. @param {boolean} [fails] */
async function* digits(fails) {
  for (const text of ["01234", "56789"]) {
    yield new TextEncoder().encode(text);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
  if (fails) throw new Error("failed after the last byte");
}

export default {
  /** @param {Request} request @param {any} env */
  async fetch(request, { ASSETS, BUCKET }) {
    const [name, length] = new URL(request.url).search.slice(1).split("=");
    const init = { headers: length ? { "Content-Length": length } : {} };
    const body = ReadableStream.from(digits(name === "fails"));
    switch (name) {
      case "r2":
        await BUCKET.put("key", new Uint8Array(SIZE));
        return new Response((await BUCKET.get("key")).body);
      case "range":
        return new Response((await BUCKET.get("key", { range: { offset: 100_000 } })).body, init);
      case "asset":
        return ASSETS.fetch("http://assets/large.txt");
      case "clone":
        return (await ASSETS.fetch("http://assets/large.txt")).clone();
      case "fixed":
        return new Response(body.pipeThrough(new FixedLengthStream(10)));
      default:
        return new Response(body, init);
    }
  },
};
