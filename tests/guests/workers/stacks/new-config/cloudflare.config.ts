export default ({ mode }: { mode?: string }) => ({
  worker: {
    name: "app",
    entrypoint: "./worker.js",
    compatibilityDate: "2026-12-01",
    compatibilityFlags: ["nodejs_compat"],
    assets: { runWorkerFirst: ["/api"] },
    triggers: [
      { type: "scheduled", schedule: "0 3 * * *" },
      { type: "queue", name: "jobs", maxBatchSize: 2 },
    ],
    exports: { Counter: { type: "durable-object", storage: "sqlite" }, Flow: { type: "workflow", name: "flow" } },
    env: {
      camelCase: { type: "json", value: { keptAsIs: "" } },
      TOKEN: { type: "secret" },
      KV: { type: "kv", id: "notes" },
      DB: { type: "d1", name: "data" },
      BUCKET: { type: "r2", name: "files" },
      JOBS: { type: "queue", name: "jobs" },
      ASSETS: { type: "assets" },
      COUNTER: { type: "durable-object", worker: "app", exportName: "Counter" },
      FLOW: { type: "workflow", name: "flow", worker: "app", exportName: "Flow" },
      ...(mode === "more" && { BROWSER: { type: "browser" }, INDEX: { type: "vectorize", name: "index" } }),
    },
  },
});
