// @trpc/server: a batch of queries through the fetch adapter
import { initTRPC } from "@trpc/server";
import { fetchRequestHandler } from "@trpc/server/adapters/fetch";
import * as z from "zod";

const t = initTRPC.create();
const router = t.router({ greet: t.procedure.input(z.string()).query(({ input }) => `Hello, ${input}!`) });

export default { fetch: (req) => fetchRequestHandler({ endpoint: "/trpc", req, router }) };
