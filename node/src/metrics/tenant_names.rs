//! Hides the names of namespaces and functions from a scraper that is neither local nor has the token.
//!
//! Each name gets a pseudonym that is the same on all nodes, so every series stays, and so does every alert.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use actix_web::HttpRequest;
use actix_web::http::header::{AUTHORIZATION, FORWARDED, X_FORWARDED_FOR};
use prometheus::proto::MetricFamily;
use ring::hmac;
use subtle::ConstantTimeEq;

use crate::config::Secret;

const LABELS: [&str; 2] = ["namespace", "function"];

pub struct TenantNames {
    /// Several, separated by spaces, during a rotation.
    tokens: Option<Secret>,
    key: hmac::Key,
}

impl TenantNames {
    /// A development node has no master key yet, and listens only on loopback.
    pub fn new(tokens: Option<Secret>, master_key: Option<&Secret>) -> Self {
        let master_key = master_key.map_or("", |key| key.expose().as_str());
        let key = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, master_key.as_bytes()),
            b"names in metrics",
        );
        Self {
            tokens,
            key: hmac::Key::new(hmac::HMAC_SHA256, key.as_ref()),
        }
    }

    pub(super) fn are_shown_to(&self, request: &HttpRequest) -> bool {
        let headers = request.headers();
        // A service mesh forwards from another loopback address, such as 127.0.0.6.
        let own: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let is_local = request
            .peer_addr()
            .is_some_and(|peer| own.contains(&peer.ip().to_canonical()))
            && !headers.contains_key(X_FORWARDED_FOR)
            && !headers.contains_key(FORWARDED);
        let given = headers
            .get(AUTHORIZATION)
            .and_then(|it| it.as_bytes().strip_prefix(b"Bearer "));
        let mut tokens = self
            .tokens
            .iter()
            .flat_map(|it| it.expose().split_whitespace());
        is_local
            || given.is_some_and(|given| tokens.any(|token| token.as_bytes().ct_eq(given).into()))
    }

    pub(super) fn hide(&self, families: &mut [MetricFamily]) {
        for metric in families.iter_mut().flat_map(MetricFamily::mut_metric) {
            let mut labels = metric.take_label();
            for label in labels
                .iter_mut()
                .filter(|label| LABELS.contains(&label.name()))
            {
                // The label `function` is NAMESPACE/NAME, and dashboards split it.
                let value = label.value();
                let ends = value
                    .match_indices('/')
                    .map(|(at, _)| at)
                    .chain([value.len()]);
                let parts = Vec::from_iter(ends.map(|end| self.pseudonym(&value[..end])));
                label.set_value(parts.join("/"));
            }
            metric.set_label(labels);
        }
    }

    fn pseudonym(&self, name: &str) -> String {
        // No tenant has such a name: it stands for the platform, or for several of them.
        if name.is_empty() || name.starts_with('_') {
            return name.rsplit('/').next().unwrap_or_default().to_owned();
        }
        let tag = hmac::sign(&self.key, name.as_bytes());
        let number = tag
            .as_ref()
            .first_chunk()
            .map_or(0, |bytes| u64::from_be_bytes(*bytes));
        format!("hidden-{number:016x}")
    }
}
