//! Decides which traces are recorded.

use orama_proto::RequestId;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Sampler {
    /// Whether the `traceparent` of a client decides.
    pub(super) parent_based: bool,
    /// The share of the other traces that is sampled, from 0 to 1.
    pub(super) ratio: f64,
}

impl Default for Sampler {
    fn default() -> Self {
        Self {
            parent_based: true,
            ratio: 1.0,
        }
    }
}

impl Sampler {
    /// The decision for the request of a client.
    pub(super) fn samples_request(self, id: &RequestId) -> bool {
        match id.parent() {
            // As OpenTelemetry specifies: the trace id's last 56 bits are random, and the highest values are sampled.
            Some(parent) if !self.parent_based => {
                self.is_within_ratio(!(parent.trace_id() >> 24) as u32)
            }
            _ => self.samples(id),
        }
    }

    /// The decision within the cluster. An unsampled request gets no `traceparent`, but all ids that it causes start
    /// with the same random digits, so every node comes to the same result.
    pub(super) fn samples(self, id: &RequestId) -> bool {
        if let Some(parent) = id.parent() {
            return parent.is_sampled();
        }
        let digits = id.as_str().get(..8).unwrap_or_default();
        u32::from_str_radix(digits, 16).is_ok_and(|draw| self.is_within_ratio(draw))
    }

    fn is_within_ratio(self, draw: u32) -> bool {
        f64::from(draw) < self.ratio * (f64::from(u32::MAX) + 1.0)
    }
}
