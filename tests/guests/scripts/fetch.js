// Cases for `fetch` and `WebSocket`, against tests/tests/functions/streaming_server.rs. The path names the case.
let base;
const get = (path, init) => fetch(base + path, init);
const text = async (path, init) => (await get(path, init)).text();
const query = (request) => new URL(request.url).search.slice(1);
const times = (count, make) => Array.from({ length: count }, make);
const failure = (promise) => promise.then(String, (error) => `${error.name}: ${error.message}`);

/** Runs a WebSocket to its end, and returns its events. `greeted` gets it after the server's first message. */
function talk(path, greeted) {
  const socket = new WebSocket(base + path, { protocols: ["a", "b"], headers: { "x-key": "k" } });
  const events = [];
  socket.onopen = () => events.push(`open ${socket.protocol}`);
  socket.onerror = ({ message }) => events.push(message);
  socket.onmessage = ({ data }) => {
    events.push(typeof data === "string" ? data : [...new Uint8Array(data)]);
    greeted(socket, events.length - 2);
  };
  return new Promise((resolve) => {
    socket.onclose = ({ code, reason, wasClean }) => resolve([...events, code, reason, wasClean]);
  });
}

const cases = {
  proxy: (request) => get(query(request), request),

  parallel: () => Promise.all(times(5, () => text("/five"))),

  async heads() {
    const init = { method: "PUT", headers: { "x-key": "k" }, body: "é" };
    const followed = (await get("/redirect", init)).clone();
    const manual = await get("/redirect", { redirect: "manual" });
    return {
      followed: [followed.status, followed.statusText, followed.redirected, followed.url.slice(base.length)],
      echo: [await followed.text(), ...followed.headers.getSetCookie()],
      manual: [manual.status, manual.redirected, manual.headers.get("location"), await manual.text()],
      error: await failure(get("/redirect", { redirect: "error" })),
      head: (await get("/gzip", { method: "HEAD" })).body,
      data: [await (await fetch("data:,a%20%C3%A9")).text(), await (await fetch("data:text/x;base64,aGk=")).text()],
    };
  },

  // `/closed/NAME` responds once the server has seen that connection end.
  async cancelled() {
    const early = new AbortController();
    const waiting = failure(get("/silent?early", { signal: early.signal }));
    await text("/open/early");
    early.abort(new Error("early"));

    const late = new AbortController();
    const reader = (await get("/stalled?late", { signal: late.signal })).body.getReader();
    await reader.read();
    const reading = failure(reader.read());
    late.abort();

    await (await get("/stalled?body")).body.cancel();
    await Promise.all(["early", "late", "body"].map((name) => text(`/closed/${name}`)));
    const timeout = await failure(get("/silent", { signal: AbortSignal.timeout(20) }));
    return [await waiting, (await reading).split(":")[0], timeout.split(":")[0]];
  },

  async unread() {
    await get("/endless?unread");
    // More than run at once, and too large to be buffered.
    const large = await Promise.all(times(40, () => get("/large/400000")));
    const small = await Promise.all(times(100, () => get("/small")));
    return [small.length, (await large[39].text()).length];
  },

  async long() {
    let length = 0;
    for await (const chunk of (await get("/large/9000000")).body) length += chunk.length;
    return length;
  },

  async flood() {
    const errors = new Map();
    const count = ({ message }) => errors.set(message, (errors.get(message) ?? 0) + 1);
    for (let i = 0; i < 1200; i++) {
      get("/silent").catch(count);
      if (i % 100 === 99) await new Promise((resolve) => setTimeout(resolve));
    }
    return [...errors];
  },

  uploads() {
    const body = new Uint8Array(1 << 20);
    return failure(Promise.all(times(40, () => get("/silent", { method: "POST", body }))));
  },

  cut: () => failure(text("/cut")),
  blocked: (request) => failure(fetch(query(request))),
  redirectedAway: (request) => failure(get(`/away?${query(request)}`)),
  bomb: () => text("/bomb?bomb"),

  sockets: async () => [
    await talk("/socket", (socket, received) => {
      if (received === 0) for (const data of ["é", Uint8Array.of(0, 255)]) socket.send(data);
      if (received === 2) socket.close(4000, "done");
    }),
    await talk("/socket", (socket) => socket.send("leave")),
  ],
  brokenSockets: async () => [
    await talk("/socket", (socket) => socket.send("vanish")),
    await talk("/socket", (socket) => socket.send("large")),
    await talk("/small"),
  ],
  blockedSocket(request) {
    base = query(request);
    return talk("/socket");
  },
};

export default {
  async fetch(request, env) {
    base = env.UPSTREAM;
    const result = await cases[new URL(request.url).pathname.slice(1)](request);
    return result instanceof Response ? result : Response.json(result);
  },
};
