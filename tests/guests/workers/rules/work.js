// The job that every way to run code performs. It reports its progress to the test's server.
import { caller, fail } from "orama";

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
export const report = async (job, what) => (await fetch(`${job.server}/${job.id}/${what}`)).text();

export async function cachedPage(job, name) {
  const key = `https://cache.example/${job.page}/${name}`;
  const found = await caches.default.match(key);
  if (found) return found.text();
  await caches.default.put(key, new Response(job.id, { headers: { "cache-control": "max-age=600" } }));
  return job.id;
}

const actions = {
  succeed() {},
  identify: (job) => report(job, `caller=${caller().subject || "none"}`),
  measure: (job) => report(job, `bytes=${job.payload.split("é").length - 1}`),
  reject: () => fail(404, "no such item"),
  hang: () => sleep(1e9),
  async throw() {
    await sleep(300);
    throw new Error("on purpose");
  },
  compute() {
    let sum = 0;
    for (let count = 0; count < 5e6; count++) sum = (sum + count) % 7;
    return sum;
  },
  spin() {
    for (;;);
  },
  async wait(job) {
    while ((await report(job, "waiting")) !== "go") await sleep(50);
  },
  async cache(job, env) {
    const pages = [await cachedPage(job, "own")];
    if (env) pages.push(await env.PAGES.page(job));
    await report(job, `own=${pages.every((page) => page === job.id)}`);
  },
};

export async function work(job, env) {
  console.log(`job ${job.id}.`);
  await report(job, "started");
  await actions[job.action](job, env);
  await report(job, "done");
}
