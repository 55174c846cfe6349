// Streams.
import { TEXTS, outcome, twenty } from "./inputs.js";

async function all(stream) {
  const chunks = [];
  for await (const chunk of stream) chunks.push(chunk);
  return chunks;
}

function counting(end, seen = []) {
  let next = 0;
  return new ReadableStream({
    async pull(controller) {
      if (next === 13) throw new RangeError("unlucky");
      if (next === end) controller.close();
      else controller.enqueue(next++);
    },
    cancel: (reason) => void seen.push(`cancelled: ${reason}`),
  });
}

export const readers = {
  inputs: twenty((n) => n),
  async run(n) {
    const seen = [];
    // The source ends well before or after the reading, so read-ahead does not affect the result.
    const stream = counting(n < 5 ? n : 12, seen);
    const reader = stream.getReader();
    seen.push(await reader.read(), stream.locked, await outcome(() => stream.getReader()));
    reader.releaseLock();
    for await (const chunk of stream) if (seen.push(chunk) > 8) break;
    return [
      seen,
      await Promise.all(
        counting(n)
          .tee()
          .map((branch) => outcome(() => all(branch))),
      ),
    ];
  },
};

export const pipes = {
  inputs: twenty((n) => n),
  async run(n) {
    const written = [];
    const doubled = new TransformStream({
      start: (controller) => controller.enqueue("first"),
      transform(chunk, controller) {
        if (chunk === 7 && n === 8) throw new TypeError("seven");
        if (chunk % 2) [chunk, chunk].forEach((one) => controller.enqueue(one));
      },
      flush: (controller) => controller.enqueue("last"),
    });
    const sink = new WritableStream({
      write: async (chunk) => void written.push(chunk),
      close: () => void written.push("closed"),
    });
    return (await outcome(() => counting(n).pipeThrough(doubled).pipeTo(sink))) ?? written;
  },
};

export const streamedBodies = {
  inputs: TEXTS,
  async run(text) {
    const { readable, writable } = new TransformStream();
    const writing = (async () => {
      const writer = writable.getWriter();
      for (const piece of text.slice(0, 12).split("")) await writer.write(piece);
      await new Promise((resolve) => setTimeout(resolve, 1));
      await writer.close();
    })();
    const response = new Response(readable.pipeThrough(new TextEncoderStream()));
    const copy = response.clone();
    const decoded = await all(response.body.pipeThrough(new TextDecoderStream()));
    return [decoded.join(""), await copy.text(), response.bodyUsed, await writing];
  },
};

const pause = () => new Promise((resolve) => setTimeout(resolve, 1));
const never = () => new Promise(() => {});
const utf8 = (text) => new TextEncoder().encode(text);

/** Each way to end a pipe, while its source is silent or a write is under way. */
export const pipeEndings = {
  inputs: twenty((n) => ({ ending: n % 5, isWriting: n % 10 >= 5, prevents: n >= 10 })),
  async run({ ending, isWriting, prevents }) {
    const seen = [];
    let input, output, finishWrite;
    const source = new ReadableStream({
      start: (controller) => void (input = controller),
      pull: never,
      cancel: (reason) => void seen.push(`cancel ${reason}`),
    });
    const sink = new WritableStream({
      start: (controller) => void (output = controller),
      write: (chunk) => new Promise((resolve) => (finishWrite = () => resolve(seen.push(chunk)))),
      close: () => void seen.push("close"),
      abort: (reason) => void seen.push(`abort ${reason}`),
    });
    const aborter = new AbortController();
    const options = { preventAbort: prevents, preventCancel: prevents, preventClose: prevents, signal: aborter.signal };
    const piped = outcome(() => source.pipeTo(sink, options));
    if (isWriting) input.enqueue("chunk");
    await pause();
    [
      () => input.close(),
      () => input.error("source"),
      () => output.error("sink"),
      () => aborter.abort("signal"),
      () => (input.error("first"), output.error("second")),
    ][ending]();
    await pause();
    finishWrite?.();
    return [await piped, seen, source.locked, sink.locked];
  },
};

/** Pipes that must end although no chunk ever moves. */
export const idlePipes = {
  inputs: twenty((n) => n),
  async run(n) {
    const silent = new ReadableStream({ pull: never });
    const closed = new WritableStream();
    await closed.close();
    const toClosed = await outcome(() => silent.pipeTo(closed));
    // The destination takes nothing, so the chunks stay in the source until it fails.
    let input;
    const full = new ReadableStream({ start: (controller) => void (input = controller) });
    const written = [];
    const stuck = new WritableStream({ write: (chunk) => void written.push(chunk) }, { highWaterMark: 0 });
    for (let chunk = 0; chunk < n; chunk++) input.enqueue(chunk);
    const piped = outcome(() => full.pipeTo(stuck));
    await pause();
    const { desiredSize } = input;
    input.error("late");
    // Nobody reads the transform's output.
    const { readable, writable } = new TransformStream();
    const unread = outcome(() => counting(5 + n).pipeTo(writable));
    await pause();
    await readable.cancel("unread");
    return [toClosed, await piped, written, desiredSize, await unread];
  },
};

export const backpressure = {
  inputs: twenty((n) => n),
  async run(n) {
    let pulls = 0;
    const strategy =
      n % 2 ? new CountQueuingStrategy({ highWaterMark: n }) : new ByteLengthQueuingStrategy({ highWaterMark: n });
    const source = new ReadableStream({ pull: (controller) => controller.enqueue(new Uint8Array(++pulls)) }, strategy);
    await pause();
    const ahead = pulls;
    const writer = new WritableStream({ write: pause }, strategy).getWriter();
    const sizes = [];
    for await (const chunk of source) {
      writer.write(chunk);
      if (sizes.push(writer.desiredSize) === 3) break;
    }
    await writer.close();
    return [ahead, sizes, writer.desiredSize];
  },
};

export const byteStreams = {
  inputs: twenty((n) => n),
  async run(n) {
    let next = 0;
    const stream = new ReadableStream({
      type: "bytes",
      autoAllocateChunkSize: 4,
      pull(controller) {
        const { view } = controller.byobRequest;
        if (next === 24) return (controller.close(), controller.byobRequest.respond(0));
        if (n % 2) return controller.enqueue(Uint8Array.of(next++, next++, next++));
        view[0] = next++;
        controller.byobRequest.respond(1);
      },
    });
    const [own, other] = n % 4 < 2 ? [stream] : stream.tee();
    const reader = own.getReader({ mode: "byob" });
    const View = [Uint8Array, Uint16Array, Uint32Array][n % 3];
    const values = [];
    let view = new View(1 + (n % 5));
    const first = view.buffer;
    for (let read; !(read = await reader.read(view)).done; view = new View(read.value.buffer))
      values.push(...read.value);
    return [values, first.byteLength, other && [...new Uint8Array(await new Response(other).arrayBuffer())]];
  },
};

/** The ways in which frameworks copy requests and responses. */
export const copies = {
  inputs: TEXTS,
  async run(text) {
    class Extended extends Request {
      extra = 1;
    }
    const aborter = new AbortController();
    const init = { method: "POST", body: `(${text})`, cache: "no-store", redirect: "manual", signal: aborter.signal };
    const request = new Extended("https://example.com/a", { ...init, headers: { a: "1" }, cf: { cacheTtl: 1 } });
    const toGet = await outcome(() => new Request(request, { method: "GET" }));
    const requests = [request.clone(), new Request("https://example.com/b", request.clone()), new Request(request)];
    aborter.abort();
    const shown = async (one) => [
      one.url,
      one.cache,
      one.redirect,
      one.signal.aborted,
      [...one.headers],
      await one.text(),
    ];

    const response = new Response(ReadableStream.from([utf8("("), utf8(text)]), { status: 201, statusText: "Made" });
    response.headers.append("set-cookie", "a=1");
    const twin = response.clone();
    const wrapped = new Response(response.body, response);
    wrapped.headers.append("set-cookie", "b=2");
    const members = [];
    for (const name in request) members.push(name);
    return [
      toGet,
      await Promise.all(requests.map(shown)),
      [request.bodyUsed, request.extra, members.includes("method"), members.includes("bodyUsed")],
      [wrapped.status, wrapped.statusText, wrapped.headers.getSetCookie(), response.headers.getSetCookie()],
      [await wrapped.text(), await twin.text(), twin.statusText, response.bodyUsed],
      await outcome(() => Response.error().headers.set("a", "1")),
    ];
  },
};
