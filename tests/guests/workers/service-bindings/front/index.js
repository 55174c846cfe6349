// A public Worker. `/fetch/BINDING/PATH` passes the request to a service, and `/call/BINDING/METHOD` calls a method with
// the arguments in the body.
import { WorkerEntrypoint } from "cloudflare:workers";

/** No client may reach it, although its Worker is public. */
export class Internal extends WorkerEntrypoint {
  fetch() {
    return new Response("the secret");
  }

  reveal() {
    return "the secret";
  }

  /** Calls itself until that fails. */
  async descend(depth) {
    try {
      return await this.ctx.exports.Internal.descend(depth + 1);
    } catch (error) {
      return { depth, error: error.message };
    }
  }
}

/** Sends each chunk only after the previous one has come back, so a body that is buffered anywhere hangs. */
async function echoInSteps(service, chunks) {
  const { readable, writable } = new TransformStream();
  const writer = writable.getWriter();
  const response = service.fetch("http://back/echo", { method: "POST", body: readable, duplex: "half" });
  const received = [];
  let reader;
  for (let chunk = 0; chunk < chunks; chunk++) {
    writer.write(Uint8Array.of(chunk));
    reader ??= (await response).body.getReader();
    received.push(...(await reader.read()).value);
  }
  writer.close();
  return { received, isDone: (await reader.read()).done };
}

export default {
  async fetch(request, env, ctx) {
    const { pathname, search } = new URL(request.url);
    const [, route, binding, rest] = pathname.split("/");
    const service = binding === "INTERNAL" ? ctx.exports.Internal : env[binding];
    try {
      if (route === "fetch") return await service.fetch(new Request(`https://inner.test/${rest}${search}`, request));
      if (route === "call") return Response.json(await service[rest](...(await request.json())));
      if (route === "steps") return Response.json(await echoInSteps(service, Number(rest)));
      return new Response("front");
    } catch (error) {
      return new Response(`${error.name}: ${error.message}`, { status: 502 });
    }
  },
};
