// Runs a program with one letter for each action. Returns the counter that each action saw, or null if it has none.
import { cache, db, invoke } from "orama";

const READ = "SELECT n FROM counter";
const ACTIONS = {
  r: async () => (await db.first(READ)).n,
  d: (env) => env.DB.prepare(READ).first("n"),
  w: (env) => env.DB.prepare("UPDATE counter SET n = n + 1 RETURNING n").first("n"),
  n: async () => (await invoke("plain", "w"))[0],
  f: async (env) => void (await (await fetch(env.UPSTREAM)).text()),
  c: () => cache.get("missing"),
  t: () => new Promise((resolve) => setTimeout(resolve, 200)),
};

/** @param {string} program @param {any} [env] */
async function run(program, env) {
  const seen = [];
  for (const letter of program.replaceAll('"', "")) seen.push(await ACTIONS[letter](env).catch(() => null));
  return seen;
}

export default {
  fetch: async (request, env) => Response.json(await run(await request.text(), env)),
  frame: async (_socket, program) => JSON.stringify(await run(program)),
  async workflow(program, step) {
    await run(program);
    await step.do("first", () => run(program));
    await step.do("second", () => run(program));
  },
};
