//! Metrics of push notifications.

use orama_proto::api::push::Provider;
use orama_proto::metrics::Counters;
use prometheus::Registry;

use super::Attempt;

pub(super) struct Metrics {
    notifications: Counters,
    receipts: Counters,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        Ok(Self {
            notifications: Counters::register(
                registry,
                "orama_push_notifications_total",
                "Push deliveries (one per device), by service and result: accepted, rejected, failed after all \
                 attempts, device unregistered.",
                &[
                    ("provider", &["ntfy", "expo"]),
                    ("result", &["taken", "refused", "failed", "gone"]),
                ],
            )?,
            receipts: Counters::register(
                registry,
                "orama_push_receipts_total",
                "Expo push receipts, by result: ok, failed, app uninstalled, or unknown if Expo returned no receipt.",
                &[("result", &["ok", "failed", "gone", "unknown"])],
            )?,
        })
    }

    pub(super) fn receipts(&self, result: &str, count: u64) {
        self.receipts.with_label_values(&[result]).inc_by(count);
    }

    pub(super) fn ended(&self, provider: Provider, attempt: &Attempt) {
        let result = match attempt {
            Attempt::Taken(_) => "taken",
            Attempt::Refused(_) => "refused",
            Attempt::Later(_) => "failed",
            Attempt::Gone(_) => "gone",
        };
        self.notifications
            .with_label_values(&[provider.as_str(), result])
            .inc();
    }
}
