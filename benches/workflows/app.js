// The function of the `workflows` benchmark. Its input says what to do.
import { db, sql } from "orama";

const insert = (n) => sql`INSERT INTO writes VALUES (${n})`;
const lateness = (kind, at) => sql`INSERT INTO wakes VALUES (${kind}, ${Date.now() - at})`;

/** The mean time of an action, in microseconds. */
async function timed(count, action) {
  const began = performance.now();
  for (let n = 0; n < count; n++) await action(n);
  return ((performance.now() - began) * 1000) / count;
}

export default {
  async workflow({ task, at, count }, step) {
    if (task === "do") return timed(count, (n) => step.do(`step ${n}`, () => n));
    if (task === "transaction") return timed(count, (n) => step.transaction(`step ${n}`, insert(n)));
    await step.sleep("sleep", task === "wake" ? new Date(at) : "30d");
    await step.transaction("record", lateness("run", at));
  },

  async fetch(request) {
    const { task, at, count } = await request.json();
    if (task === "write") return Response.json(await timed(count, (n) => db.exec(insert(n))));
    await db.exec(lateness("invocation", at));
    return Response.json(null);
  },
};
