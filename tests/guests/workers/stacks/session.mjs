// What a browser does with the route /session of each framework's application.
import { equal, ok } from "node:assert/strict";
import { HOST, send } from "../assets/client.mjs";

/** POST stores the name and size of an uploaded file in the session, GET returns them, and DELETE logs out. */
export async function checkSession(server) {
  const cookies = new Map();
  async function visit(method, body, headers) {
    const cookie = [...cookies.values()].join("; ");
    const response = await send(server, {
      path: "/session",
      method,
      body,
      headers: { cookie, origin: `http://${HOST}`, ...headers },
    });
    ok(response.status < 300, `${method} on ${server}: ${response.status} ${response.body}`);
    for (const line of response.headers["set-cookie"] ?? []) cookies.set(line.split("=")[0], line.split(";")[0]);
    return response.body;
  }
  const form = new FormData();
  form.set("file", new File([Buffer.alloc(300_000, "0d0a2dff", "hex")], "photo.bin"));
  const encoded = new Response(form);
  await visit("POST", Buffer.from(await encoded.arrayBuffer()), Object.fromEntries(encoded.headers));
  equal(await visit("GET"), "photo.bin 300000");
  equal((await send(server, { path: "/session" })).body, "nobody");
  await visit("DELETE");
  equal(await visit("GET"), "nobody");
}
