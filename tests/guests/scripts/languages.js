// A Durable Object and its caller, for calls to and from ../packages/objects.go and objects.rs.
import { DurableObject, durableObjects, invoke } from "orama";

const counter = (owner, name) => durableObjects("Counter", { function: owner }).getByName(name);

/** With `via`, that function makes the call. The method "fetch" sends a request. */
async function call({ via, ...next }) {
  if (via) return invoke(via, next);
  const stub = counter(next.function, next.name);
  if (next.method === "addDate") {
    const shared = { absent: undefined };
    // The second call must not overtake the first.
    return Promise.all([stub.add(new Date(0), 1, shared, shared, undefined), stub.add(new Date(0).toJSON(), 2)]);
  }
  if (next.method !== "fetch") return stub[next.method](...next.args);
  const init = { method: "PUT", headers: { "X-In": "d" }, body: "x".repeat(next.args[0]) };
  const response = await stub.fetch("http://object/a?b=c", init);
  return [response.status, response.headers.get("X-Out"), (await response.text()).length];
}

async function perform(next) {
  try {
    return { value: await call(next) };
  } catch (error) {
    return { error: error.message, remote: error.remote === true, reset: error.durableObjectReset === true };
  }
}

export class Counter extends DurableObject {
  add(key, amount) {
    const count = (this.ctx.storage.kv.get(key) ?? 0) + amount;
    this.ctx.storage.kv.put(key, count);
    return count;
  }

  end() {
    throw new Error("on purpose");
  }

  epoch() {
    return new Date(0);
  }

  relay(next) {
    return perform(next);
  }

  async fetch(request) {
    const { pathname, searchParams } = new URL(request.url);
    if (searchParams.has("user")) {
      const [client, server] = Object.values(new WebSocketPair());
      this.ctx.acceptWebSocket(server);
      return new Response(null, { status: 101, webSocket: client });
    }
    const seen = `${request.method} ${pathname} ${searchParams.get("b")} ${request.headers.get("X-In")}`;
    return new Response(await request.text(), { status: 201, headers: { "X-Out": seen } });
  }

  webSocketMessage(socket, message) {
    socket.send(message);
  }
}

export default {
  async fetch(request) {
    const owner = new URL(request.url).searchParams.get("to");
    if (owner) return counter(owner, "room").fetch(request);
    return Response.json(await perform(await request.json()));
  },
};
