// The drivers `pg` and `postgres`, through a Hyperdrive binding.
import { env as bindings } from "cloudflare:workers";
import { Client, Pool } from "pg";
import postgres from "postgres";
import { equal, fails, serve } from "./cases.js";

const LARGE = "aä".repeat(40_000);

async function exercise(query, ssl) {
  equal(await query("select ssl from pg_stat_ssl where pid = pg_backend_pid()"), [{ ssl }]);
  await query("create temporary table notes (id int primary key, body text)");
  await query("insert into notes values ($1, $2)", [1, LARGE]);
  await fails(() => query("insert into notes values (1, '')"), "duplicate key");
  for (const statement of ["begin", "delete from notes", "rollback"]) await query(statement);
  equal(await query("select * from notes"), [{ id: 1, body: LARGE }]);
  equal((await query("select generate_series(1, 1000)")).length, 1000);
}

// The secret has no `sslmode`.
const withMode = (env, mode) => env.HYPERDRIVE.connectionString.replace("sslmode=require", `sslmode=${mode}`);

const drivers = {
  async pg(_, { env }) {
    for (const mode of ["require", "disable"]) {
      const client = new Client({ connectionString: withMode(env, mode) });
      await client.connect();
      await exercise(async (...args) => (await client.query(...args)).rows, mode === "require");
      await client.end();
    }
  },
  async postgres(_, { env }) {
    for (const mode of ["require", "disable"]) {
      const sql = postgres(withMode(env, mode), { max: 1 });
      await exercise(sql.unsafe, mode === "require");
      await sql.end();
    }
  },
  async "both report a closed port"({ unlisted }) {
    const url = `postgres://app@127.0.0.1:${unlisted}/postgres`;
    await fails(() => new Client(url).connect(), "--egress-tcp-ports");
    await fails(() => postgres(url)`select 1`, "--egress-tcp-ports");
  },
  async "the binding has the parts of its URL"(ports, { env }) {
    const { host, port, user, password, database } = env.HYPERDRIVE;
    equal([host, port, user, password, database], ["127.0.0.1", ports.postgres, "app", "p@ss/word", "postgres"]);
    equal(env.HYPERDRIVE, {});
    await fails(() => new Client({ host, port, user, database, password: "no" }).connect(), "authentication failed");
  },
};

const { connectionString } = bindings.HYPERDRIVE;
const [pool, sql] = [new Pool({ connectionString }), postgres(connectionString)];

async function globalPools() {
  const both = async (n) => [(await pool.query("select $1::int n", [n])).rows, await sql`select ${n}::int n`];
  await Promise.all([1, 2, 3].map(async (n) => equal(await both(n), [[{ n }], [{ n }]])));
}

export default serve({ drivers, globalPools });
