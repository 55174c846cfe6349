// The bank on PostgreSQL, with a pool of connections and prepared statements.
const { Pool } = require("pg");
const { schema, serve } = require("./server.js");

/** The codes of a serialization failure and of a deadlock. */
const CONFLICTS = ["40001", "40P01"];
const SELECT_BALANCE = { name: "select", text: "SELECT cents FROM accounts WHERE id = $1" };
const UPDATE_BALANCE = { name: "update", text: "UPDATE accounts SET cents = $1 WHERE id = $2" };

let conflicts = 0;

/**
 * @param {import("pg").PoolClient} client
 * @param {import("./server.js").Transfer} transfer
 */
async function attempt(client, { from, to, cents }) {
  await client.query("BEGIN ISOLATION LEVEL SERIALIZABLE");
  const source = (await client.query({ ...SELECT_BALANCE, values: [from] })).rows[0].cents;
  const target = (await client.query({ ...SELECT_BALANCE, values: [to] })).rows[0].cents;
  if (source < cents) throw new Error("insufficient funds");
  await client.query({ ...UPDATE_BALANCE, values: [source - cents, from] });
  await client.query({ ...UPDATE_BALANCE, values: [target + cents, to] });
  await client.query("COMMIT");
}

/**
 * @param {Pool} pool
 * @param {import("./server.js").Transfer} transfer
 */
async function withRetries(pool, transfer) {
  const client = await pool.connect();
  try {
    for (;;) {
      try {
        return await attempt(client, transfer);
      } catch (error) {
        await client.query("ROLLBACK");
        if (!CONFLICTS.includes(error.code)) throw error;
        conflicts += 1;
      }
    }
  } finally {
    client.release();
  }
}

/**
 * @param {string} host The directory of PostgreSQL's Unix socket.
 * @param {number} connections
 */
exports.start = async (host, connections) => {
  // Connections stay open while the other servers are measured.
  const pool = new Pool({
    host,
    port: 5432,
    user: "bank",
    database: "postgres",
    max: connections,
    idleTimeoutMillis: 0,
  });
  await pool.query(schema);
  // An update on a full page also writes to the index, where it conflicts with readers of unrelated accounts.
  await pool.query("ALTER TABLE accounts SET (fillfactor = 50)");
  await pool.query("VACUUM (FULL, ANALYZE) accounts");
  const { rows } = await pool.query("SHOW server_version");
  serve({
    version: `PostgreSQL ${rows[0].server_version.split(" ")[0]}`,
    transfer: (transfer) => withRetries(pool, transfer),
    balances: async () => (await pool.query("SELECT cents FROM accounts ORDER BY id")).rows.map((row) => row.cents),
    conflicts: () => conflicts,
  });
};
