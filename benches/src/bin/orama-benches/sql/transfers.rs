//! Bank transfers in interactive transactions, on Orama, SQLite and PostgreSQL. The servers are in `benches/transfers`.
//!
//! `TRANSFERS_ROUNDS` (9) and `TRANSFERS_MILLIS` (2500) set the length. `ORAMA_BIN` selects the binary, and `TMPDIR`
//! the disk of all databases.

mod clients;
mod disk;
mod servers;

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use orama_benches::load::Measurement;
use orama_benches::statistics::{Latencies, format_duration, median};
use orama_tests::setting;

use clients::Ledger;
use disk::Disk;
use servers::Server;

const CLIENTS: usize = 32;
/// The number of rows in `schema.sql`, and their initial balance.
const ACCOUNTS: usize = 10_000;
const OPENING_CENTS: i64 = 1_000_000;

/// A server and its results so far.
struct Subject {
    server: Server,
    ledger: Ledger,
    rounds: Vec<Measurement>,
}

impl Subject {
    fn new(server: Server) -> Self {
        Self {
            server,
            ledger: Ledger::default(),
            rounds: Vec::new(),
        }
    }

    /// The median of the rounds' ratios, and their range.
    fn ratio_to(&self, baseline: &Self) -> String {
        let pairs = self.rounds.iter().zip(&baseline.rounds);
        let ratios: Vec<_> = pairs.map(|(a, b)| a.per_second / b.per_second).collect();
        let lowest = ratios.iter().copied().fold(f64::INFINITY, f64::min);
        let highest = ratios.iter().copied().fold(0.0, f64::max);
        format!("**{:.2}** | {lowest:.2} to {highest:.2}", median(ratios))
    }

    fn latency(&self, fraction: f64) -> String {
        let of_round = |round: &Measurement| round.latencies.percentile(fraction).as_secs_f64();
        let seconds = median(self.rounds.iter().map(of_round).collect());
        format_duration(Duration::from_secs_f64(seconds))
    }

    /// Checks the server's balances, and returns its row of the table.
    async fn verified_row(&self) -> anyhow::Result<String> {
        self.ledger.verify(&self.server.balances().await?)?;
        Ok(format!(
            "| {} | {:.0} | {} | {} | {} | {} | {} |\n",
            self.server.name,
            median(self.rounds.iter().map(|round| round.per_second).collect()),
            self.latency(0.5),
            self.latency(0.99),
            self.ledger.committed,
            self.ledger.failed,
            self.server.conflicts().await?
        ))
    }
}

pub(crate) async fn section() -> anyhow::Result<String> {
    // The default is a multiple of three, because the clients do not divide evenly among three nodes.
    let rounds = usize::try_from(setting("TRANSFERS_ROUNDS", 9).max(1))?;
    let duration = Duration::from_millis(setting("TRANSFERS_MILLIS", 2_500).max(1));
    let disk = Disk::open()?;
    // The baselines start first, so that a missing installation is reported early.
    let sqlite = Server::sqlite().await?;
    let postgres = Server::postgres().await?;
    let function = servers::function()?;
    let one_node = Server::orama("Orama, one node", 1, &function).await?;
    let three_nodes = Server::orama("Orama, three nodes", 3, &function).await?;
    let mut subjects = [one_node, three_nodes, sqlite, postgres].map(Subject::new);

    let mut sync_nanos = Vec::new();
    // Round 0 warms up. Each round starts with the next server.
    for round in 0..=rounds {
        for turn in 0..subjects.len() {
            let subject = &mut subjects[(round + turn) % subjects.len()];
            let measured = clients::run(&subject.server, round, duration, &mut subject.ledger)
                .await
                .with_context(|| subject.server.name.clone())?;
            if round > 0 {
                ensure!(
                    !measured.latencies.is_empty(),
                    "{} committed nothing in a round: {:?}",
                    subject.server.name,
                    subject.ledger.first_error
                );
                subject.rounds.push(measured);
            }
        }
        sync_nanos.extend(disk.time_syncs()?);
    }

    let syncs = Latencies::new(sync_nanos);
    Ok(format!(
        "## SQL transfers\n\n\
         A transfer is one interactive transaction: it reads two balances, and writes two that the application has \
         computed. {CLIENTS} HTTP clients choose among {ACCOUNTS} accounts at random. Orama runs a \
         [Go function](transfers/function.go) with `database/sql` and `reuse: true`, without retries, and the clients \
         are spread over its nodes. Each baseline is one process of Node.js. \
         [SQLite](transfers/sqlite.js) uses better-sqlite3 with WAL, `synchronous=FULL` and `BEGIN IMMEDIATE`. \
         [PostgreSQL](transfers/postgres.js) has its default settings and a table with `fillfactor=50`. It is called \
         through `pg` on {CLIENTS} Unix sockets, at `SERIALIZABLE` with retries.\n\n\
         Medians of {rounds} interleaved rounds of {duration:?}, after one round to warm up. Ratios are computed per \
         round, and counts include the warm-up. All databases are on one {} file system, where overwriting 4 KiB \
         with one fdatasync takes {} (p99: {}).\n\n{}",
        disk.file_system,
        format_duration(syncs.percentile(0.5)),
        format_duration(syncs.percentile(0.99)),
        tables(&subjects).await?
    ))
}

async fn tables(subjects: &[Subject; 4]) -> anyhow::Result<String> {
    let mut text = String::from(
        "| Server | Transfers/s | p50 | p99 | Committed | Failed | Conflicts |\n|---|---|---|---|---|---|---|\n",
    );
    for subject in subjects {
        let row = subject.verified_row().await;
        text += &row.with_context(|| subject.server.name.clone())?;
    }
    let [one_node, three_nodes, sqlite, postgres] = subjects;
    writeln!(
        text,
        "\n| Ratio | Median | Range |\n|---|---|---|\n\
         | One node, of SQLite | {} |\n\
         | Three nodes, of one node | {} |\n\
         | One node, of PostgreSQL | {} |\n\n\
         On every server, the sum of the balances is unchanged, and each balance matches the committed transfers.",
        one_node.ratio_to(sqlite),
        three_nodes.ratio_to(one_node),
        one_node.ratio_to(postgres)
    )?;
    for subject in subjects {
        if let Some(error) = &subject.ledger.first_error {
            writeln!(
                text,
                "\n{}: the accounts of failed transfers count only in the sum. The first error was {error:?}.",
                subject.server.name
            )?;
        }
    }
    Ok(text)
}
