import { get } from "node:http";
import { probe } from "./probes.mjs";

export default {
  async fetch(request) {
    const port = new URL(request.url).pathname.slice(1);
    // As on workerd, a broken body also fails its request.
    await new Promise((resolve) => get(`http://127.0.0.1:${port}/cut`).on("error", resolve));
    return Response.json(await probe(port));
  },
};
