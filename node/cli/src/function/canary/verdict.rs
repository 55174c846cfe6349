//! Decides whether a canary has clearly more errors than the stable version, or makes far more clients give up.
//!
//! The sample size is the number of clients, not of requests: clients are assigned to a version at random, whereas the
//! requests of one client tend to fail together.

use orama_proto::api::stats::VersionTraffic;

/// The evidence that aborts a canary at the end of a watch.
const FINAL_THRESHOLD: f64 = 4.0;
/// The evidence that aborts it earlier. It is higher because each check is another chance of a false alarm.
const EARLY_THRESHOLD: f64 = 8.0;
/// "Far more" clients give up. Some leave any version, so a small difference must not abort a canary.
const ABANDONED_FACTOR: f64 = 2.0;

pub fn error_rate(traffic: &VersionTraffic) -> f64 {
    traffic.errors as f64 / traffic.requests.max(1) as f64
}

pub fn is_worse(stable: &VersionTraffic, canary: &VersionTraffic, is_final: bool) -> bool {
    let errors = |it: &VersionTraffic| samples(it, it.errors, it.failed_clients);
    exceeds(errors(stable), errors(canary), 1.0, is_final)
}

pub fn loses_clients(stable: &VersionTraffic, canary: &VersionTraffic, is_final: bool) -> bool {
    let abandoned = |it: &VersionTraffic| samples(it, it.abandoned, it.abandoning_clients);
    exceeds(
        abandoned(stable),
        abandoned(canary),
        ABANDONED_FACTOR,
        is_final,
    )
}

/// The failures of a sample, and its size.
type Sample = (f64, f64);

/// The affected clients, and the rate of affected requests in terms of clients.
fn samples(traffic: &VersionTraffic, requests: u64, clients: u64) -> [Sample; 2] {
    let size = traffic.clients as f64;
    // Overdue requests are abandoned, but have not ended.
    let rate = requests as f64 / traffic.requests.max(requests).max(1) as f64;
    // Busy clients are all affected eventually, and then only the rates differ. The cap keeps one client's retries
    // from counting as many clients.
    let by_rate = (clients as f64).min(rate * size);
    [(clients as f64, size), (by_rate, size)]
}

/// Whether a rate of the canary is clearly higher than the stable version's, and more than `factor` times as high.
fn exceeds(stable: [Sample; 2], canary: [Sample; 2], factor: f64, is_final: bool) -> bool {
    let threshold = if is_final {
        FINAL_THRESHOLD
    } else {
        EARLY_THRESHOLD
    };
    stable.into_iter().zip(canary).any(|(stable, canary)| {
        canary.0 * stable.1 > factor * stable.0 * canary.1 && evidence(stable, canary) > threshold
    })
}

/// The log-likelihood ratio of different failure rates against equal rates (a G-test).
fn evidence(stable: Sample, canary: Sample) -> f64 {
    let x_ln_x = |x: f64| if x > 0.0 { x * x.ln() } else { 0.0 };
    let fit = |(failed, all): (f64, f64)| x_ln_x(failed) + x_ln_x(all - failed) - x_ln_x(all);
    fit(stable) + fit(canary) - fit((stable.0 + canary.0, stable.1 + canary.1))
}

#[cfg(test)]
#[path = "verdict_tests.rs"]
mod tests;
