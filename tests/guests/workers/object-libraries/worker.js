// One object for each of y-partyserver, `agents` and Drizzle. `?add=WORD` adds a word to the last two.
import { DurableObject } from "cloudflare:workers";
import { Agent, getAgentByName } from "agents";
import { drizzle } from "drizzle-orm/durable-sqlite";
import { migrate } from "drizzle-orm/durable-sqlite/migrator";
import { sqliteTable, text } from "drizzle-orm/sqlite-core";
import { getServerByName } from "partyserver";
import { YServer } from "y-partyserver";
import * as Y from "yjs";

export class Document extends YServer {
  async onLoad() {
    const saved = await this.ctx.storage.get("document");
    if (saved) Y.applyUpdate(this.document, saved);
  }

  async onSave() {
    await this.ctx.storage.put("document", Y.encodeStateAsUpdate(this.document));
  }

  words() {
    return this.document.getArray("words").map((word) => word.trim());
  }
}

export class Assistant extends Agent {
  initialState = { words: [] };

  async rememberLater(word) {
    await this.schedule(2, "remember", word);
  }

  remember(word) {
    this.setState({ words: [...new Set([...this.state.words, word])] });
  }

  words() {
    return this.state.words;
  }
}

const notes = sqliteTable("notes", { word: text() });
const MIGRATIONS = {
  journal: { entries: [{ idx: 0, when: 1, tag: "0000_notes", breakpoints: true }] },
  migrations: { m0000: "CREATE TABLE notes (word TEXT)" },
};

export class Notes extends DurableObject {
  #db = drizzle(this.ctx.storage);

  constructor(ctx, env) {
    super(ctx, env);
    ctx.blockConcurrencyWhile(() => migrate(this.#db, MIGRATIONS));
  }

  add(word) {
    this.#db.transaction((tx) => void tx.insert(notes).values({ word }).run());
  }

  async words() {
    return (await this.#db.select().from(notes)).map((row) => row.word);
  }
}

export default {
  async fetch(request, env) {
    const document = await getServerByName(env.DOCUMENT, "one");
    if (request.headers.has("upgrade")) return document.fetch(request);
    const assistant = await getAgentByName(env.ASSISTANT, "one");
    const table = env.NOTES.getByName("one");
    const query = new URL(request.url).searchParams;
    if (query.has("destroy")) return Response.json(await assistant.destroy().then(() => "destroyed"));
    if (query.has("add")) await Promise.all([assistant.rememberLater(query.get("add")), table.add(query.get("add"))]);
    return Response.json(await Promise.all([document.words(), assistant.words(), table.words()]));
  },
};
