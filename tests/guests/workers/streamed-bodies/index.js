// Reads and passes on large bodies. The path names the case, and `?to=` is the URL of the test's server.
import { storage } from "orama";

const MIB = 1024 * 1024;

/** A request's body, kept beyond its invocation. */
let kept;

/** `count` chunks of 1 MiB, each filled with its number. @param {number} count @param {Error} [error] Ends it. */
function generated(count, error) {
  let number = 0;
  return new ReadableStream({
    pull(controller) {
      if (number < count) controller.enqueue(new Uint8Array(MIB).fill(number++));
      else if (error) controller.error(error);
      else controller.close();
    },
  });
}

/** A stream without an end, and a promise of the reason for which it is cancelled. */
function endless() {
  const { promise, resolve } = Promise.withResolvers();
  const pull = (controller) => controller.enqueue(new Uint8Array(64 * 1024));
  return { body: new ReadableStream({ pull, cancel: resolve }), cancelled: promise };
}

/** @param {Promise<unknown>} promise */
const errorOf = (promise) => promise.then(() => "no error", String);
/** @param {string} to @param {unknown} body @param {AbortSignal} [signal] */
const put = (to, body, signal) => fetch(to, { method: "PUT", body, signal });
/** @param {Blob} blob */
const summary = async (blob) => Response.json([blob.size, [...(await blob.slice(-4).bytes())]]);

/** @type {Record<string, (request: Request, context: { to: string, bucket: any }) => unknown>} */
const cases = {
  // These respond with the request's body.
  echo: (request) => new Response(request.body),
  bytes: async (request) => new Response(await new Request(request).arrayBuffer()),
  async clone(request) {
    const copy = await request.clone().bytes();
    const original = await request.bytes();
    return new Response(copy.length === original.length ? original : "the lengths differ");
  },
  tee(request) {
    const [first, second] = request.body.tee();
    first.cancel();
    return new Response(second.pipeThrough(new TransformStream()));
  },
  async byob(request) {
    const reader = request.body.getReader({ mode: "byob" });
    const parts = [];
    for (let done = false; !done; ) {
      const read = await reader.read(new Uint8Array(100_003), { min: 100_003 });
      parts.push(read.value);
      done = read.done;
    }
    return new Response(new Blob(parts));
  },

  // These buffer a body that fits into the memory once.
  blob: async (request) => summary(await request.blob()),
  form: async (request) => summary((await request.formData()).get("file")),

  // These pass the request's body on.
  r2: async (request, { bucket }) => Response.json((await bucket.put("object", request.body)).size),
  async part(request, { bucket }) {
    const upload = await bucket.createMultipartUpload("object");
    const part = await upload.uploadPart(1, request.body);
    return Response.json((await upload.complete([part])).size);
  },
  object: async (_, { bucket }) => new Response((await bucket.get("object")).body),
  file: async (request) => new Response(await storage.put("upload", request.body)),
  proxy: (request, { to }) => fetch(new Request(to, request)),
  follow: async (request, { to }) => new Response(await errorOf(put(to, request.body))),
  fixed(request, { to }) {
    const length = Number(request.headers.get("content-length"));
    return put(to, request.body.pipeThrough(new TransformStream()).pipeThrough(new FixedLengthStream(length)));
  },
  async piped(request, { to }) {
    const transforms = [new TransformStream(), new IdentityTransformStream(), new CompressionStream("gzip")];
    let body = request.body;
    for (const { readable, writable } of transforms) {
      errorOf(body.pipeTo(writable));
      body = readable;
    }
    return Response.json((await put(to, body)).status);
  },
  async pipedLater(request, { to }) {
    const { readable, writable } = new FixedLengthStream(MIB);
    const response = put(to, readable);
    errorOf(request.body.pipeTo(writable));
    return Response.json((await response).status);
  },
  keyed: async (request, { to, bucket }) => new Response(await errorOf(bucket.put(to, request.body))),

  // These do not read all of it.
  async cancel(request) {
    const reader = request.body.getReader();
    const { value } = await reader.read();
    await reader.cancel();
    return Response.json([value[0], (await reader.read()).done]);
  },
  keep(request) {
    kept = request.body;
    return new Response("kept");
  },
  stale: async () => new Response(kept ? await errorOf(kept.getReader().read()) : "another instance"),

  // These send bodies of their own.
  small: (_, { to }) => put(to, generated(2)),
  grown: (_, { to }) => put(to, generated(40)),
  large: (_, { to }) => put(to, new Uint8Array(9 * MIB).fill(7)),
  failing: async (_, { to }) => new Response(await errorOf(put(to, generated(9, new Error("the source broke"))))),
  failingFile: async () => new Response(await errorOf(storage.put("a", generated(2, new Error("the source broke"))))),
  async rejected(_, { to }) {
    const { body, cancelled } = endless();
    const response = await put(to, body);
    return Response.json([response.status, await response.text(), `${await cancelled}`]);
  },
  async aborted(_, { to }) {
    const { body, cancelled } = endless();
    const controller = new AbortController();
    let size = 0;
    const counted = new TransformStream({
      transform(chunk, output) {
        if ((size += chunk.length) > 12 * MIB) controller.abort(new Error("enough"));
        else output.enqueue(chunk);
      },
    });
    const error = await errorOf(put(to, body.pipeThrough(counted), controller.signal));
    return Response.json([error, `${await cancelled}`]);
  },
};

export default {
  fetch(request, env) {
    const { pathname, searchParams } = new URL(request.url);
    return cases[pathname.slice(1)](request, { to: searchParams.get("to"), bucket: env.BUCKET });
  },
};
