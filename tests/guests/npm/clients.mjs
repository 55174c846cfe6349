// The requests of the cases that need more than `GET /`.
//
// `call(status, path, options)` sends a request, requires that status, and returns `{ body, headers }`. A client
// returns everything that must be the same on both runtimes.

const post = (value, headers) => ({
  method: "POST",
  headers: { "content-type": "application/json", ...headers },
  body: JSON.stringify(value),
});
const authorized = (authorization) => ({ headers: { authorization } });
const bodies = (...replies) => replies.map((reply) => reply.body);

export const clients = {
  async hono(call) {
    const origin = "https://shop.example";
    const { body, headers } = await call(200, "/posts/7?page=2", { headers: { origin, cookie: "theme=dark" } });
    await call(304, "/posts/7?page=2", { headers: { cookie: "theme=dark", "if-none-match": headers.get("etag") } });
    await call(404, "/missing");
    const form = new FormData();
    form.set("name", "Adá");
    const posted = await call(201, "/form", { method: "POST", body: form });
    const names = ["set-cookie", "etag", "access-control-allow-origin", "x-frame-options"];
    return [body, posted.body, names.map((name) => headers.get(name))];
  },
  async "hono-auth"(call) {
    const token = await call(200, "/token");
    return bodies(
      token,
      await call(200, "/jwt", authorized(`Bearer ${token.body}`)),
      await call(401, "/jwt", authorized(`Bearer ${token.body.slice(0, -4)}AAAA`)),
      await call(200, "/bearer", authorized("Bearer honoiscool")),
      await call(401, "/bearer", authorized("Bearer wrong")),
      await call(200, "/basic", authorized(`Basic ${btoa("hono:acoolproject")}`)),
      await call(401, "/basic"),
    );
  },
  "hono-streaming": async (call) => bodies(await call(200, "/"), await call(200, "/text")),
  "hono-validator": async (call) =>
    bodies(await call(200, "/author", post({ name: "Ada", age: 36 })), await call(400, "/author", post({ name: 1 }))),
  async "better-auth"(call, env) {
    const user = { name: "Ada", email: "ada@example.com", password: "correct horse" };
    const auth = (status, path, value) => call(status, `/api/auth/${path}`, post(value, { origin: env.SERVICE_URL }));
    const migrations = [await call(200, "/migrate", post({})), await call(200, "/migrate", post({}))];
    await auth(200, "sign-up/email", user);
    const rejected = await auth(401, "sign-in/email", { ...user, password: "wrong password" });
    const { headers } = await auth(200, "sign-in/email", user);
    const cookie = headers.getSetCookie()[0].split(";")[0];
    const session = await call(200, "/api/auth/get-session", { headers: { cookie } });
    return [bodies(...migrations, rejected), JSON.parse(session.body).user.email];
  },
  async mcp(call) {
    const request = { jsonrpc: "2.0", id: 1, method: "tools/call", params: { name: "add", arguments: { a: 1, b: 2 } } };
    return bodies(await call(200, "/mcp", post(request, { accept: "application/json, text/event-stream" })));
  },
  trpc: async (call) => bodies(await call(200, '/trpc/greet,greet?batch=1&input={"0":"Ada","1":"Bob"}')),
};
