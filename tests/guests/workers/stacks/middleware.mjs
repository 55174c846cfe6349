// The argument names an application in middleware/.
import { equal } from "node:assert/strict";
import { once } from "node:events";
import { renameSync } from "node:fs";
import { get } from "node:http";
import { text } from "node:stream/consumers";
import { createGunzip } from "node:zlib";
import { HOST } from "../assets/client.mjs";
import { ORAMA, onWorkerd, orama, project } from "./harness.mjs";
import { checkSession } from "./session.mjs";

const dir = project("middleware", "stacks");
renameSync(`${dir}/${process.argv[3]}.js`, `${dir}/worker.js`);
orama(dir, "deploy");
await checkSession(ORAMA);
const headers = { host: HOST, "accept-encoding": "gzip, deflate, br, zstd" };
const [response] = await once(get(`${ORAMA}/large`, { headers }), "response");
equal(response.headers["content-encoding"], "gzip");
equal(await text(response.pipe(createGunzip())), "text ".repeat(20_000));
// workerd does not start with Fastify's session plugin, which draws random bytes at its top level.
if (process.argv[3] !== "fastify") await onWorkerd(dir, checkSession);
