// hono: the JWT, bearer and basic authentication middleware
import { Hono } from "hono";
import { basicAuth } from "hono/basic-auth";
import { bearerAuth } from "hono/bearer-auth";
import { jwt, sign } from "hono/jwt";

const secret = "it-is-very-secret";
const app = new Hono();
app.get("/token", async (c) => c.text(await sign({ sub: "ada" }, secret, "HS256")));
app.get("/jwt", jwt({ secret, alg: "HS256" }), (c) => c.json(c.get("jwtPayload")));
app.get("/bearer", bearerAuth({ token: "honoiscool" }), (c) => c.text("bearer"));
app.get("/basic", basicAuth({ username: "hono", password: "acoolproject" }), (c) => c.text("basic"));

export default app;
