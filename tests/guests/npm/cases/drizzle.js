// drizzle-orm: inserts, a join, a batch and a relational query with the D1 driver
import { eq, relations, sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/d1";
import { blob, integer, sqliteTable, text } from "drizzle-orm/sqlite-core";

const authors = sqliteTable("authors", { id: integer().primaryKey(), name: text(), photo: blob({ mode: "buffer" }) });
const books = sqliteTable("books", { id: integer().primaryKey(), author: integer(), name: text() });
const authorsRelations = relations(authors, ({ many }) => ({ books: many(books) }));
const booksRelations = relations(books, ({ one }) => ({
  writer: one(authors, { fields: [books.author], references: [authors.id] }),
}));

export default {
  async fetch(_request, env) {
    const db = drizzle(env.DB, { schema: { authors, books, authorsRelations, booksRelations } });
    await db.run(sql`CREATE TABLE authors(id INTEGER PRIMARY KEY, name TEXT, photo BLOB)`);
    await db.run(sql`CREATE TABLE books(id INTEGER PRIMARY KEY, author INTEGER, name TEXT)`);
    const [ada] = await db
      .insert(authors)
      .values({ name: "Ada", photo: Buffer.from([0, 255]) })
      .returning();
    const batch = await db.batch([
      db.insert(books).values({ author: ada.id, name: "Notes" }).returning({ id: books.id }),
      db.select().from(authors),
    ]);
    const joined = await db.select().from(books).innerJoin(authors, eq(books.author, authors.id));
    const nested = await db.query.authors.findMany({ columns: { name: true }, with: { books: true } });
    return Response.json({ ada, batch, joined, nested });
  },
};
