// WebSockets of Workers and Durable Objects. The Worker is the client of each object's socket.
import { abort, again, fresh, inside, remote, sleep, until } from "../durable-objects.js";
import { errorClass, outcomes } from "../helpers.js";

const show = (data) => (typeof data === "string" ? data : [data.constructor.name, ...new Uint8Array(data)]);
const upgraded = (webSocket, headers) => new Response(null, { status: 101, webSocket, headers });

/** Accepts an end, and lists its events. */
function listen(socket) {
  const events = [];
  socket.binaryType = "arraybuffer";
  socket.addEventListener("message", ({ data }) => events.push(show(data)));
  socket.addEventListener("close", ({ code, reason, wasClean }) => events.push({ code, reason, wasClean }));
  socket.accept();
  const take = async (count) => (await until(() => events.length >= count)) && events.splice(0, count);
  return { socket, events, take };
}

const upgrade = (stub, path = "/", headers = {}) =>
  stub.fetch(`http://object${path}`, { headers: { Upgrade: "websocket", ...headers } });
const connect = async (stub, path) => listen((await upgrade(stub, path)).webSocket);

/** A room whose sockets hibernate. The path has their tags, and each message goes to all of them. */
const hibernating = remote((object) => {
  const { ctx, log } = object;
  object.onFetch = (request) => {
    const [client, server] = Object.values(new WebSocketPair());
    ctx.acceptWebSocket(server, new URL(request.url).pathname.split("/").filter(Boolean));
    return upgraded(client, { "x-room": "1" });
  };
  object.onMessage = (_, data) => {
    log.push(show(data));
    for (const socket of ctx.getWebSockets()) socket.send(data);
  };
  object.onClose = (socket, code, reason, wasClean) => {
    log.push({ code, reason, wasClean, tags: ctx.getTags(socket), attachment: socket.deserializeAttachment() });
    if (socket.readyState !== WebSocket.CLOSED) socket.close(4001, "reply");
  };
});
/** An echo that uses `accept()`. */
const accepting = remote((object) => {
  object.onFetch = () => {
    const { 0: client, 1: server } = new WebSocketPair();
    server.binaryType = "arraybuffer";
    server.accept();
    server.send("before the response");
    server.addEventListener("message", ({ data }) => (data === "bye" ? server.close(4000, "done") : server.send(data)));
    server.addEventListener("close", ({ code, reason }) => object.log.push({ code, reason }));
    return upgraded(client);
  };
});
const readLog = remote(({ log }) => log);
const logged = (stub, count) => until(async () => ((await readLog(stub)).length >= count ? readLog(stub) : false));

async function room(env, kind = hibernating) {
  const stub = fresh(env);
  await kind(stub);
  return stub;
}

const tagsOf = remote(({ ctx }, tag) =>
  ctx
    .getWebSockets(tag)
    .map((socket) => ctx.getTags(socket).join())
    .sort(),
);
const attach = remote(({ ctx }, value) => ctx.getWebSockets()[0].serializeAttachment(value));
const closeAll = remote(({ ctx }, ...args) => {
  const [socket] = ctx.getWebSockets();
  socket.send("last");
  socket.close(...args);
  return socket.readyState;
});
const respondToPings = remote(({ ctx }) => {
  const before = ctx.getWebSocketAutoResponse();
  ctx.setWebSocketAutoResponse(new WebSocketRequestResponsePair("ping", "pong"));
  const { request, response } = ctx.getWebSocketAutoResponse();
  return [before, request, response];
});
const pingedAt = remote(({ ctx }) => ctx.getWebSocketAutoResponseTimestamp(ctx.getWebSockets()[0]));
const ignorePings = remote(({ ctx }) => ctx.setWebSocketAutoResponse());
const sendMany = remote(({ ctx, storage }, count) => {
  for (let number = 0; number < count; number++) {
    if (number % 100 === 0) storage.kv.put("sent", number);
    for (const socket of ctx.getWebSockets()) socket.send(`${number}`);
  }
});
const throwOnMessage = remote((object) => {
  const echo = object.onMessage;
  object.onMessage = (socket, data) => {
    if (data === "throw") throw new Error("on purpose");
    return echo(socket, data);
  };
});
const countMessages = remote((object) => {
  object.onMessage = async (socket) => {
    const count = ((await object.storage.get("count")) ?? 0) + 1;
    await object.storage.put("count", count);
    socket.send(`${count}`);
  };
});
const relayTo = remote((object, name) => {
  object.onFetch = (request) => object.env.PROBE.getByName(name).fetch(request);
});
const talkTo = remote(async ({ env }, name) => {
  const { socket, take } = await connect(env.PROBE.getByName(name));
  socket.send("from an object");
  return take(1);
});
const respondWith = remote((object, status) => {
  object.onFetch = () => new Response("no", { status });
});

const pair = {
  shape() {
    const ends = new WebSocketPair();
    const [end] = Object.values(ends);
    const constants = ["CONNECTING", "OPEN", "CLOSING", "CLOSED"].map((name) => WebSocket[`READY_STATE_${name}`]);
    end.own = 1;
    const { readyState, url, protocol, extensions, own } = end;
    return [
      Object.keys(ends),
      end instanceof WebSocket,
      constants,
      readyState,
      url,
      protocol,
      extensions,
      own,
      end.binaryType,
    ];
  },

  async "both ends in one Worker"() {
    const [left, right] = Object.values(new WebSocketPair()).map(listen);
    left.socket.send("é😀\0");
    left.socket.send("");
    left.socket.send(new Uint8Array([1, 2, 3, 4]).subarray(1, 3));
    right.socket.send(new Uint8Array([255]).buffer);
    const received = [await right.take(3), await left.take(1)];
    left.socket.close(4000, "é");
    return [...received, left.socket.readyState, await right.take(1)];
  },

  errors() {
    const end = () => new WebSocketPair()[0];
    const accepted = () => listen(end()).socket;
    const closed = () => {
      const socket = accepted();
      socket.close();
      return socket;
    };
    return outcomes([
      () => end().send("a"),
      () => end().close(),
      () => closed().send("a"),
      () => closed().close(),
      () => accepted().accept(),
      ...[999, 1004, 1005, 1006, 1015, 5000, 1000, 1011, 4999].map((code) => () => accepted().close(code)),
      () => accepted().close(undefined, "a reason"),
      () => new Response(null, { status: 101 }).status,
      () => new Response(null, { status: 200, webSocket: end() }).status,
      () => new Response("body", { status: 101, webSocket: end() }).status,
      () => new Response().webSocket,
    ]);
  },

  "a copied response keeps its socket"() {
    const [end] = Object.values(new WebSocketPair());
    const response = upgraded(end, { a: "b" });
    const copy = new Response(response.body, response);
    return [copy.status, copy.ok, copy.body, copy.webSocket === end, copy.headers.get("a")];
  },
};

const accept = {
  async "messages and the object's close"(env) {
    const { socket, take } = await connect(await room(env, accepting));
    for (const data of ["text", new Uint8Array([0, 255]), "bye"]) socket.send(data);
    return take(4);
  },

  async "the client's close"(env) {
    const stub = await room(env, accepting);
    (await connect(stub)).socket.close(3000, "leaving");
    return logged(stub, 1);
  },

  async "a response that declines"(env) {
    const stub = fresh(env);
    await respondWith(stub, 403);
    const response = await upgrade(stub);
    return [response.status, response.webSocket, await response.text()];
  },
};

const hibernation = {
  async "the response"(env) {
    const { status, headers, webSocket, body } = await upgrade(await room(env));
    return [status, headers.get("x-room"), webSocket instanceof WebSocket, body];
  },

  async "a broadcast"(env) {
    const stub = await room(env);
    const clients = [await connect(stub), await connect(stub)];
    clients[0].socket.send("one");
    clients[0].socket.send(new Uint8Array([1, 2]));
    return [await clients[0].take(2), await clients[1].take(2), await readLog(stub)];
  },

  async tags(env) {
    const stub = await room(env);
    for (const path of ["/a/b", "/b", "/"]) await connect(stub, path);
    return Promise.all([undefined, "a", "b", "c"].map((tag) => tagsOf(stub, tag)));
  },

  async "the client's close"(env) {
    const stub = await room(env);
    const { socket } = await connect(stub, "/a");
    await attach(stub, { user: "ann" });
    socket.send("last");
    socket.close(3000, "leaving");
    const log = await logged(stub, 2);
    await until(async () => (await tagsOf(stub)).length === 0);
    return log;
  },

  async "the object's close"(env) {
    const results = [];
    for (const args of [[4000, "done"], [1000], []]) {
      const stub = await room(env);
      const { take } = await connect(stub);
      results.push(await closeAll(stub, ...args), await take(2));
    }
    return results;
  },

  async "automatic responses"(env) {
    const stub = await room(env);
    const { socket, take } = await connect(stub);
    const results = [await respondToPings(stub), await pingedAt(stub)];
    socket.send("ping");
    results.push(await take(1), (await pingedAt(stub)) instanceof Date, await readLog(stub));
    await ignorePings(stub);
    socket.send("ping");
    return [...results, await take(1)];
  },

  async "a long burst keeps its order"(env) {
    const stub = await room(env);
    const { take } = await connect(stub);
    await sendMany(stub, 3000);
    return (await take(3000)).every((text, index) => text === `${index}`);
  },

  async "events do not interleave around storage"(env) {
    const stub = await room(env);
    await countMessages(stub);
    const { socket, take } = await connect(stub);
    for (let count = 0; count < 50; count++) socket.send("");
    return take(50);
  },

  async "a handler that throws"(env) {
    const stub = await room(env);
    await throwOnMessage(stub);
    const { socket, take } = await connect(stub);
    socket.send("throw");
    await sleep(50);
    socket.send("next");
    return take(1);
  },

  async "a reset closes the sockets"(env) {
    const stub = await room(env);
    const { socket, events } = await connect(stub);
    socket.addEventListener("error", () => events.push("error"));
    await abort(stub).catch(() => {});
    await until(() => events.length > 0);
    return tagsOf(again(env, stub));
  },

  async "objects pass on and use each other's sockets"(env) {
    const target = await room(env);
    const relay = fresh(env);
    await relayTo(relay, target.name);
    const { socket, take } = await connect(relay);
    socket.send("through");
    return [await take(1), await talkTo(relay, target.name), await take(1)];
  },

  attachments: inside(({ ctx }) => {
    const [, socket] = Object.values(new WebSocketPair());
    const value = { at: new Date(5), set: new Set([1]) };
    const results = [socket.deserializeAttachment()];
    socket.serializeAttachment(value);
    ctx.acceptWebSocket(socket);
    value.set.add(2);
    const copy = socket.deserializeAttachment();
    const [listed] = ctx.getWebSockets();
    return [...results, copy.at.getTime(), [...copy.set], copy === socket.deserializeAttachment(), listed === socket];
  }),

  errors: inside(({ ctx }) => {
    const end = () => new WebSocketPair()[1];
    const taken = () => {
      const socket = end();
      ctx.acceptWebSocket(socket);
      return socket;
    };
    return outcomes([
      () => ctx.acceptWebSocket(listen(end()).socket),
      () => ctx.acceptWebSocket(taken()),
      () => taken().accept(),
      () => ctx.acceptWebSocket({}),
      () => ctx.acceptWebSocket(end(), [..."abcdefghijk"]),
      () => ctx.acceptWebSocket(end(), ["a".repeat(257)]),
      () => ctx.getTags(end()),
      () => errorClass(() => taken().serializeAttachment("a".repeat(20_000))),
      () => errorClass(() => taken().serializeAttachment(() => {})),
      () => ctx.setWebSocketAutoResponse(new WebSocketRequestResponsePair("a".repeat(2049), "b")),
      () => ctx.getHibernatableWebSocketEventTimeout(),
      () => [ctx.setHibernatableWebSocketEventTimeout(500), ctx.getHibernatableWebSocketEventTimeout()][1],
      () => ctx.setHibernatableWebSocketEventTimeout(8 * 86_400_000),
    ]);
  }),
};

const groups = Object.entries({ pair, accept, hibernation });
export default Object.fromEntries(
  groups.flatMap(([group, cases]) => Object.entries(cases).map(([name, run]) => [`${group}, ${name}`, run])),
);
