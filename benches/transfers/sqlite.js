// The bank on SQLite, with one connection and prepared statements. Each commit has its own fsync.
const Database = require("better-sqlite3");
const { schema, serve } = require("./server.js");

const database = new Database("bank.db");
database.pragma("journal_mode = WAL");
database.pragma("synchronous = FULL");
database.exec(schema);

const selectBalance = database.prepare("SELECT cents FROM accounts WHERE id = ?").pluck();
const updateBalance = database.prepare("UPDATE accounts SET cents = ? WHERE id = ?");

/** @param {import("./server.js").Transfer} transfer */
function move({ from, to, cents }) {
  const source = selectBalance.get(from);
  const target = selectBalance.get(to);
  if (source < cents) throw new Error("insufficient funds");
  updateBalance.run(source - cents, from);
  updateBalance.run(target + cents, to);
}

serve({
  version: `SQLite ${database.prepare("SELECT sqlite_version()").pluck().get()}`,
  transfer: database.transaction(move).immediate,
  balances: () => database.prepare("SELECT cents FROM accounts ORDER BY id").pluck().all(),
  conflicts: () => 0,
});
