// Uses every API of the module "orama". The request's path selects the case.
import * as orama from "orama";
import { cache, db, sql, storage, type Handlers, type OramaError } from "orama";

const failure = (work: Promise<unknown>) =>
  work.then(
    () => "no failure",
    (error: OramaError) => [error.code ?? error.message, error.index],
  );

const uses: Record<string, (input: any, request: Request) => Promise<unknown>> = {
  async database() {
    await db.exec("CREATE TABLE people (id INTEGER PRIMARY KEY, name TEXT UNIQUE, more)");
    const first = await db.exec("INSERT INTO people (name, more) VALUES (?, ?)", "Ada", new Uint8Array([1, 2]));
    const name = "Bob'); --";
    const [, read] = await db.transaction(
      sql`INSERT INTO people (name, more) VALUES (${name}, ${{ a: [1] }})`,
      "SELECT count(*) AS n FROM people",
    );
    return {
      first: [first.rowsAffected, first.lastInsertId],
      read: read.rows,
      people: await db.query`SELECT name, more FROM people WHERE id > ${0}`,
      values: await db.first(
        "SELECT ? AS time, CAST(? AS TEXT) AS big, ? AS yes",
        new Date(1e12),
        2n ** 62n + 1n,
        true,
      ),
      moment: await db.snapshot("SELECT 1 AS a", sql("SELECT ? AS b", 2)),
      taken: await failure(
        db.transaction("DELETE FROM people WHERE id = 2", sql`INSERT INTO people (name) VALUES (${"Ada"})`),
      ),
      left: (await db.query("SELECT * FROM people")).length,
      missing: await failure(db.exec("SELECT ?", undefined as never)),
    };
  },

  async shared() {
    await cache.set("object", { a: 1 }, { ttl: 60 });
    const set = [await cache.setIfAbsent("once", "é"), await cache.setIfAbsent("once", "b")];
    const read = [await cache.get("object", "json"), await cache.get("once")];
    await cache.delete("once");
    const cid = await storage.put("a.txt", new Blob(["content"]));
    const file = [await storage.size(cid), new TextDecoder().decode(await storage.get(cid, { from: 3, length: 2 }))];
    await storage.delete(cid);
    return {
      set,
      read,
      counted: [await cache.add("n"), await cache.add("n", 4, { ttl: 9 })],
      file,
      gone: [await cache.get("once"), await storage.get(cid)],
    };
  },

  async people() {
    const hash = await orama.hashPassword("sésame");
    return {
      checked: [await orama.checkPassword("sésame", hash), await orama.checkPassword("other", hash)],
      token: await orama.issueToken("ada", { claims: { role: "cook" }, ttl: 600 }),
      pushed: await orama.push("ada", { title: "Hello" }).catch((error) => error.code),
    };
  },

  async context(_, request) {
    const { wallet, subject, claim } = orama.caller();
    const { pathname, searchParams } = new URL(request.url);
    return {
      wallet,
      subject,
      role: claim("role"),
      id: orama.requestId(),
      settings: [orama.env("PLACE"), orama.secret("KEY"), orama.secret("NONE")],
      request: [request.method, pathname, searchParams.get("q")],
    };
  },

  async outside({ url }) {
    const response = await fetch(url, {
      method: "PUT",
      headers: { "X-Own": "1" },
      body: new URLSearchParams({ a: "é" }),
      signal: AbortSignal.timeout(60_000),
    });
    return [response.status, await response.text(), await fetch("ftp://127.0.0.1/").catch((error) => error.name)];
  },

  async messages() {
    await db.exec("CREATE TABLE heard (topic, data)");
    await orama.publish("one", { id: 7 });
    await orama.publishBatch([
      { topic: "two", data: "text" },
      { topic: "three", data: new Uint8Array([255]) },
    ]);
    const { seq } = await db.execAndPublishJson("four", {}, "SELECT 1");
    await orama.invokeAsync("uses", { later: true });
    return { seq, doubled: await orama.invoke("uses", { double: 21 }), missing: await failure(orama.invoke("nobody")) };
  },
};

export default {
  async fetch(request, env) {
    const input = request.body ? await request.json() : {};
    if (input.double) return Response.json(input.double * 2);
    if (input.later) return Response.json(await db.exec("INSERT INTO heard VALUES ('later', 1)"));
    const result = await uses[new URL(request.url).pathname.slice(1)](input, request);
    return Response.json(result, {
      status: 201,
      headers: [
        ["set-cookie", `a=${env.PLACE}`],
        ["set-cookie", `b=${env.KEY}`],
      ],
    });
  },

  async message({ topic, data }) {
    await db.exec`INSERT INTO heard VALUES (${topic!}, ${JSON.stringify(data)})`;
  },
} satisfies Handlers<any, { PLACE: string; KEY: string }>;
