// Workflows whose steps depend on the event loop: queued SQL, timers, and promises of other steps.
import { db, sql } from "orama";

const pause = () => new Promise((resolve) => setTimeout(resolve, 20));

/** @type {import("orama").Handlers} */
export default {
  async workflow({ nested, mistake }, step) {
    if (mistake === "timout") return step.waitFor("wait", { timout: "1s" });
    if (mistake === "Response") return step.do("fetch", () => new Response("no", { status: 500 }));
    if (nested) return step.do("outer", () => pause().then(() => step.sleep("inner", 1)));
    const note = (/** @type {string} */ text) => sql`INSERT INTO notes (subject, note) VALUES (${step.id}, ${text})`;
    await step.do("unawaited", () => void ["first", "second"].map((text) => db.exec(note(text))));
    await step.transaction("checkpoint", note("third"));
    // It fails long before it is awaited.
    const failing = step.do("failing", { retries: 0 }, () => Promise.reject(new Error("down")));
    const retried = step.do("retried", { backoff: 0.01 }, ({ attempt }) => (attempt < 2 ? Promise.reject("no") : 2));
    const results = await Promise.all([
      step.do("slow", () => pause().then(() => db.exec(note("slow")).then(() => 1))),
      step.do("dependent", () => retried),
      step.waitFor("never", { timeout: "10ms" }),
    ]);
    return [...results, await failing.catch((error) => error.message)];
  },
};
