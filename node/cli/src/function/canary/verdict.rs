//! Decides whether a canary's error rate is clearly worse than the stable version's.
//!
//! The sample size is the number of clients, not of requests: clients are assigned to a version at random, whereas the
//! requests of one client tend to fail together.

use orama_proto::api::stats::VersionTraffic;

/// The evidence that aborts a canary at the end of a watch.
const FINAL_THRESHOLD: f64 = 4.0;
/// The evidence that aborts it earlier. It is higher because each check is another chance of a false alarm.
const EARLY_THRESHOLD: f64 = 8.0;

pub fn error_rate(traffic: &VersionTraffic) -> f64 {
    traffic.errors as f64 / traffic.requests.max(1) as f64
}

pub fn is_worse(stable: &VersionTraffic, canary: &VersionTraffic, is_final: bool) -> bool {
    let by_clients = |it: &VersionTraffic| (it.failed_clients as f64, it.clients as f64);
    // Busy clients all get an error eventually, and then only the rates differ. The cap keeps one client's retries
    // from counting as many clients.
    let by_rate = |it: &VersionTraffic| {
        let (failed, clients) = by_clients(it);
        (failed.min(error_rate(it) * clients), clients)
    };
    let of_clients = evidence(by_clients(stable), by_clients(canary));
    let strongest = evidence(by_rate(stable), by_rate(canary)).max(of_clients);
    strongest > EARLY_THRESHOLD || (is_final && strongest > FINAL_THRESHOLD)
}

/// The log-likelihood ratio of a higher failure rate in `canary` against equal rates (a one-sided G-test). Each
/// sample is its failures and its size.
fn evidence(stable: (f64, f64), canary: (f64, f64)) -> f64 {
    if canary.0 * stable.1 <= stable.0 * canary.1 {
        return 0.0;
    }
    let x_ln_x = |x: f64| if x > 0.0 { x * x.ln() } else { 0.0 };
    let fit = |(failed, all): (f64, f64)| x_ln_x(failed) + x_ln_x(all - failed) - x_ln_x(all);
    fit(stable) + fit(canary) - fit((stable.0 + canary.0, stable.1 + canary.1))
}

#[cfg(test)]
#[path = "verdict_tests.rs"]
mod tests;
