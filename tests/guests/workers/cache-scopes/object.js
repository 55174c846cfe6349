// Runs worker.js inside one Durable Object.
import { DurableObject } from "cloudflare:workers";
import app from "./worker.js";

export class Pages extends DurableObject {
  fetch(request) {
    return app.fetch(request, this.env, this.ctx);
  }
}

export default { fetch: (request, env) => env.PAGES.getByName("all").fetch(request) };
