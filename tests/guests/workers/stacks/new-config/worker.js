import { DurableObject, WorkflowEntrypoint } from "cloudflare:workers";
import { extname } from "node:path";
import page from "./public/page.txt";

export class Counter extends DurableObject {
  one() {
    return 1;
  }
}

export class Flow extends WorkflowEntrypoint {
  run() {}
}

export default {
  async fetch(_, env) {
    await Promise.all([env.KV.put("a", "b"), env.BUCKET.put("a", "b"), env.JOBS.send(1), env.FLOW.create()]);
    const numbers = [await env.COUNTER.getByName("a").one(), await env.DB.prepare("SELECT 2 AS n").first("n")];
    return Response.json([env.camelCase, env.TOKEN, numbers, page, extname("a.b")]);
  },
  queue() {},
  scheduled() {},
};
