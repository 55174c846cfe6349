// Runs in a new project with a migration that creates the table `notes`. The test copies it, to get two namespaces.
import * as orama from "orama";
import { context, env, setCaller, setSecrets, settled, setVars } from "orama/test";
import { expect, test, vi } from "vitest";
import migration from "./migrations/001_notes.sql";

const { cache, db, storage } = orama;

test("the namespace is new and migrated", async () => {
  expect(migration).toContain("CREATE TABLE notes");
  expect(await cache.add("runs")).toBe(1);
  await db.exec`INSERT INTO notes VALUES (${new Uint8Array([1])})`;
  const again = db.exec`INSERT INTO notes VALUES (${new Uint8Array([1])})`;
  await expect(again).rejects.toMatchObject({ name: "OramaError", code: "CONSTRAINT_VIOLATION" });
});

test("a failed call has the node's error, which the next call clears", async () => {
  await cache.set("word", "a");
  await expect(cache.add("word")).rejects.toMatchObject({
    name: "OramaError",
    code: "CONFLICT",
    outcomeUnknown: false,
  });
  expect(orama.secret("NONE")).toBe(undefined);
  expect(await cache.add("zero", 0)).toBe(0);
  await expect(cache.set("map", { a: new Map() })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
});

test("D1", async () => {
  await env.DB.prepare("INSERT INTO notes VALUES (?)").bind("d1").run();
  expect(await env.DB.prepare("SELECT text FROM notes WHERE text = 'd1'").first()).toEqual({ text: "d1" });
});

test("files, messages and passwords work while fetch and timers are mocked", async ({ onTestFinished }) => {
  vi.useFakeTimers().stubGlobal("fetch", undefined);
  onTestFinished(() => vi.useRealTimers().unstubAllGlobals());
  for (const content of ["é", new Blob(["é"]), new Blob(["é"]).stream(), new Response("é")])
    expect(await storage.get(await storage.put("a.txt", content))).toEqual(new TextEncoder().encode("é"));
  await orama.publishBatch([{ topic: "news", data: 1 }]);
  expect(await orama.checkPassword("secret", await orama.hashPassword("secret"))).toBe(true);
});

test("the invocation is simulated synchronously", () => {
  setVars({ SITE: "shop" });
  setSecrets({ KEY: "value" });
  setCaller({ subject: "ada", claims: { role: "admin" } });
  expect([orama.env("SITE"), orama.secret("KEY"), env.KEY, env.OTHER]).toEqual(["shop", "value", "value", undefined]);
  expect([orama.caller().subject, orama.caller().claim("role")]).toEqual(["ada", "admin"]);
});

test("background work can be awaited", async () => {
  context().waitUntil(Promise.reject(new Error("late")));
  await expect(settled()).rejects.toThrow("late");
});

test("features of deployed functions have a clear error", async () => {
  await expect(orama.invoke("other")).rejects.toThrow("invoking a function is not available in unit tests");
  expect(() => orama.durableObjects("Counter").getByName("a")).toThrow("a Durable Object is not available");
});
