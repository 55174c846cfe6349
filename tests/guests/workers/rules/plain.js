// A function without a Worker's bindings.
import { report, work } from "./work.js";

let job;

export default {
  fetch: async (request) => new Response(await work(await request.json())),
  frame: (_socket, data) => work((job = JSON.parse(data))),
  close: () => job && report(job, "left"),
};
