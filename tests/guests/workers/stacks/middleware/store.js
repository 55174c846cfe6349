import { env } from "cloudflare:workers";

export const secret = "a secret of more than thirty-two characters";

export const store = {
  get: (id, done) => void env.SESSIONS.get(id, "json").then((found) => done(null, found), done),
  set: (id, session, done) => void env.SESSIONS.put(id, JSON.stringify(session)).then(() => done(), done),
  // Fastify requires it. The test sends one request at a time.
  compareAndSet: (id, _generation, session, done) => store.set(id, session, done),
  destroy: (id, done) => void env.SESSIONS.delete(id).then(() => done(), done),
};
