//! Metrics of push notifications.

use orama_proto::api::push::Provider;
use orama_proto::metrics::Counters;

use super::Attempt;

orama_proto::metrics! {
    pub(super) struct Metrics {
        /// Push deliveries (one per device), by service and result: accepted, rejected, failed after all attempts,
        /// device unregistered.
        notifications: Counters(
            "orama_push_notifications_total",
            &[("provider", &["ntfy", "expo"]), ("result", &["taken", "refused", "failed", "gone"])],
        ),
        /// Expo push receipts, by result: ok, failed, app uninstalled, or unknown if Expo returned no receipt.
        receipts: Counters("orama_push_receipts_total", &[("result", &["ok", "failed", "gone", "unknown"])]),
    }
}

impl Metrics {
    pub(super) fn receipts(&self, result: &str, count: u64) {
        self.receipts.with_label_values(&[result]).inc_by(count);
    }

    pub(super) fn ended(&self, provider: Provider, attempt: &Attempt) {
        let result = match attempt {
            Attempt::Accepted(_) => "taken",
            Attempt::Rejected(_) => "refused",
            Attempt::Retryable(_) => "failed",
            Attempt::Unregistered(_) => "gone",
        };
        self.notifications
            .with_label_values(&[provider.as_str(), result])
            .inc();
    }
}
