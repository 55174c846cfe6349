//! Decides which traces are recorded.

use orama_proto::RequestId;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Sampler {
    /// Whether to follow the sampled flag in a client's `traceparent`.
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
    /// Whether to sample a client's request.
    pub(super) fn samples_request(self, id: &RequestId) -> bool {
        match id.parent() {
            // As OpenTelemetry specifies: the trace id's last 56 bits are random, and the highest values are sampled.
            Some(parent) if !self.parent_based => {
                self.is_within_ratio(!(parent.trace_id() >> 24) as u32)
            }
            _ => self.samples(id),
        }
    }

    /// Whether to sample work inside the cluster. Without a `traceparent`, the decision depends on the id's first
    /// digits. All ids derived from one request share them, so every node decides the same way.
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
