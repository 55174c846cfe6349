//! Clients that send random transfers, and keep a ledger of them to check the server's balances.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::ensure;
use orama_benches::load::{Connection, Measurement, Request};
use orama_benches::statistics::Latencies;
use tokio::task::JoinSet;

use super::servers::Server;
use super::{ACCOUNTS, CLIENTS, OPENING_CENTS};

struct Transfer {
    from: usize,
    to: usize,
    cents: i64,
}

impl Transfer {
    /// Moves 1 to 100 cents between two different accounts.
    fn random() -> Self {
        // Each `RandomState` has a new key.
        let below = |limit: usize| RandomState::new().hash_one(0) as usize % limit;
        let from = below(ACCOUNTS);
        Self {
            from,
            to: (from + 1 + below(ACCOUNTS - 1)) % ACCOUNTS,
            cents: 1 + below(100) as i64,
        }
    }

    fn request(&self, path: &str) -> Request {
        let Self { from, to, cents } = self;
        let body = format!(r#"{{"from":{from},"to":{to},"cents":{cents}}}"#);
        Request::send("POST", path, None, body.as_bytes()).expecting(b"true")
    }
}

/// What the clients know about one server's accounts.
pub(super) struct Ledger {
    balances: Vec<i64>,
    /// The accounts of failed transfers, whose outcome may be unknown.
    uncertain: HashSet<usize>,
    pub(super) committed: usize,
    pub(super) failed: usize,
    pub(super) first_error: Option<String>,
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            balances: vec![OPENING_CENTS; ACCOUNTS],
            uncertain: HashSet::new(),
            committed: 0,
            failed: 0,
            first_error: None,
        }
    }
}

impl Ledger {
    fn commit(&mut self, transfer: &Transfer) {
        self.committed += 1;
        self.balances[transfer.from] -= transfer.cents;
        self.balances[transfer.to] += transfer.cents;
    }

    fn fail(&mut self, transfer: &Transfer, error: &anyhow::Error) {
        self.failed += 1;
        self.uncertain.extend([transfer.from, transfer.to]);
        self.first_error.get_or_insert_with(|| format!("{error:#}"));
    }

    /// Fails if a transfer was lost, repeated or applied in part.
    pub(super) fn verify(&self, stored: &[i64]) -> anyhow::Result<()> {
        ensure!(stored.len() == ACCOUNTS, "{} accounts", stored.len());
        let surplus = stored.iter().sum::<i64>() - OPENING_CENTS * ACCOUNTS as i64;
        ensure!(surplus == 0, "the sum of balances changed by {surplus}");
        for (account, (stored, expected)) in stored.iter().zip(&self.balances).enumerate() {
            ensure!(
                stored == expected || self.uncertain.contains(&account),
                "account {account} has {stored} cents instead of {expected}"
            );
        }
        Ok(())
    }
}

/// Measures one round. Only committed transfers count.
pub(super) async fn run(
    server: &Server,
    round: usize,
    duration: Duration,
    ledger: &mut Ledger,
) -> anyhow::Result<Measurement> {
    let started_at = Instant::now();
    let mut tasks = JoinSet::new();
    for &addr in server.addrs.iter().cycle().skip(round).take(CLIENTS) {
        let path = format!("{}/transfers", server.prefix);
        tasks.spawn(client(addr, path, started_at + duration));
    }
    let clients = tasks.join_all().await;
    let elapsed = started_at.elapsed();
    let mut nanos = Vec::new();
    for attempts in clients {
        for (transfer, outcome) in attempts? {
            match outcome {
                Ok(latency) => {
                    ledger.commit(&transfer);
                    nanos.push(u64::try_from(latency.as_nanos())?);
                }
                Err(error) => ledger.fail(&transfer, &error),
            }
        }
    }
    Ok(Measurement {
        per_second: nanos.len() as f64 / elapsed.as_secs_f64(),
        latencies: Latencies::new(nanos),
    })
}

/// Sends one transfer at a time until `end`. Returns each with its latency or its error.
async fn client(
    addr: SocketAddr,
    path: String,
    end: Instant,
) -> anyhow::Result<Vec<(Transfer, anyhow::Result<Duration>)>> {
    let mut connection = Connection::open(addr).await?;
    let mut attempts = Vec::new();
    while Instant::now() < end {
        let transfer = Transfer::random();
        let request = transfer.request(&path);
        let sent_at = Instant::now();
        let outcome = connection.exchange(&request).await;
        let latency = sent_at.elapsed();
        if outcome.is_err() {
            connection = Connection::open(addr).await?;
        }
        attempts.push((transfer, outcome.map(|()| latency)));
    }
    Ok(attempts)
}
