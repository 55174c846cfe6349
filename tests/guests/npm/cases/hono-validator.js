// @hono/zod-validator: validate a JSON body
import { zValidator } from "@hono/zod-validator";
import { Hono } from "hono";
import * as z from "zod";

const schema = z.object({ name: z.string(), age: z.number() });

export default new Hono().post("/author", zValidator("json", schema), (c) => c.json(c.req.valid("json")));
