// The job that every way to run code performs. It reports its progress to the test's server.
import { cache, caller, db, fail, invoke, publish, secret, trigger } from "orama";

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
export const report = async (job, what) => (await fetch(`${job.server}/${job.id}/${what}`)).text();

export async function cachedPage(job, name) {
  const key = `https://cache.example/${job.page}/${name}`;
  const found = await caches.default.match(key);
  if (found) return found.text();
  await caches.default.put(key, new Response(job.id, { headers: { "cache-control": "max-age=600" } }));
  return job.id;
}

async function reportUsableServices(job, moment) {
  const services = {
    secret: () => secret("KEY").length,
    sql: () => db.exec("CREATE TABLE IF NOT EXISTS notes (text)"),
    cache: () => cache.set(job.id, "1"),
    publish: () => publish("news", "1"),
    invoke: () => invoke("plain", { ...job, id: "nested", action: "succeed" }, "text"),
  };
  for (const [name, use] of Object.entries(services)) {
    try {
      await use();
    } catch {
      continue;
    }
    await report(job, `${moment}/${name}`);
  }
}

const actions = {
  succeed() {},
  identify: (job) => report(job, `caller=${caller().subject || "none"}`),
  nameTrigger: (job) => report(job, `trigger=${trigger()}`),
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
  async useNamespace(job) {
    await reportUsableServices(job, "before");
    await actions.wait(job);
    await reportUsableServices(job, "after");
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
