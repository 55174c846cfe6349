//! Decides which requests share a counter.

use std::net::IpAddr;

use orama_proto::function::FunctionVersion;
use orama_proto::invocation::{KEY_CLAIM, Principal};
use orama_proto::rate_limit::RateLimitRule;
use orama_proto::{FunctionName, Namespace};
use ring::digest::{Context, SHA256};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The property by which a rule groups requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyKind {
    Caller,
    Ip,
}

impl KeyKind {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Caller => "caller",
            Self::Ip => "ip",
        }
    }
}

/// A client's request for a function.
#[derive(Clone, Copy)]
pub struct ClientRequest<'a> {
    pub namespace: &'a Namespace,
    pub name: &'a FunctionName,
    /// The requested version; `None` for the latest.
    pub version: Option<u64>,
    pub principal: &'a Principal,
    pub ip: Option<IpAddr>,
    /// Whether `ip` seems to belong to a proxy that the operator has not listed.
    pub is_from_unlisted_proxy: bool,
}

impl ClientRequest<'_> {
    /// Another namespace can issue any number of identities, so its credentials count as anonymous.
    fn is_identified(&self, by: KeyKind) -> bool {
        by == KeyKind::Caller && self.principal.namespace() == Some(self.namespace)
    }

    /// Whether the IP address is part of the counter's key. This includes API keys, because all installs of an app may
    /// share one key.
    pub(super) fn counts_by_address(&self, by: KeyKind) -> bool {
        !self.is_identified(by) || self.principal.end_user().is_none()
    }

    /// The key of a counter. Versions with the same rule share it, and a changed rule starts afresh. The hash is
    /// cryptographic, so that an attacker cannot choose a user name that shares another user's counter.
    pub(super) fn key(&self, by: KeyKind, rule: RateLimitRule) -> u128 {
        let (kind, id) = match (self.principal, self.principal.end_user()) {
            _ if !self.is_identified(by) => (by.as_str(), ""),
            (_, Some(user)) => ("user", user),
            (Principal::ApiKey { key_id, .. }, _) => ("key", key_id.as_str()),
            (token, _) => ("key", token.claim(KEY_CLAIM)),
        };
        let ip = self.ip.filter(|_| self.counts_by_address(by));
        let mut hash = Context::new(&SHA256);
        hash.update(&rule.requests.to_le_bytes());
        hash.update(&rule.window_seconds.to_le_bytes());
        hash.update(&ip.map_or(0, network).to_le_bytes());
        for text in [self.namespace.as_str(), self.name.as_str(), kind, id] {
            hash.update(text.as_bytes());
            hash.update(&[0]);
        }
        let digest = hash.finish();
        let first = digest.as_ref().first_chunk();
        first.map_or(0, |bytes| u128::from_le_bytes(*bytes))
    }
}

/// Identifies a client on every node: by end user, otherwise by address. The version is the seed, so that each canary
/// gets different clients.
pub fn client_hash(canary: &FunctionVersion, caller: &Principal, ip: Option<IpAddr>) -> u64 {
    let is_own = caller.namespace() == Some(&canary.namespace);
    match caller.end_user().filter(|_| is_own) {
        Some(user) => xxh3_64_with_seed(user.as_bytes(), canary.version),
        None => xxh3_64_with_seed(&ip.map_or(0, network).to_le_bytes(), canary.version),
    }
}

/// An IPv4 address, or the /64 of an IPv6 address, within which a client can choose freely.
fn network(ip: IpAddr) -> u128 {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
        IpAddr::V6(ip) => ip.to_bits() & (u128::MAX << 64),
    }
}
