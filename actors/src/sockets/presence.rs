//! Presence on topics, for clients that subscribed with a member ID.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use orama_cluster::live::{Change, ChangeResult, ListedEntry, LiveValue, MapKind, SharedBytes};
use orama_proto::api::PresentMember;
use orama_proto::limits::{LISTED_MAX, MEMBER_MAX_BYTES};
use orama_proto::log_limiter::LogLimiter;
use orama_proto::{ApiError, Namespace, Timestamp, Topic};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    Client, ClientConnection, Clients, Inner, LIVE_STATE_TIMEOUT, RENEWAL_CONCURRENCY,
    RENEWAL_INTERVAL,
};
use crate::errors;

/// A member's presence expires unless it is renewed within this time.
const PRESENCE_TIMEOUT: Duration = Duration::from_secs(3 * RENEWAL_INTERVAL.as_secs());

/// The value that live state keeps for a member's connection.
#[derive(Serialize, Deserialize)]
pub(super) struct PresenceEntry {
    /// Seconds since 1970.
    pub(super) at: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) meta: Option<Value>,
}

impl PresenceEntry {
    pub(super) fn read(value: &LiveValue) -> Option<Self> {
        match value {
            LiveValue::Json(json) => serde_json::from_slice(&json.0).ok(),
            _ => None,
        }
    }
}

impl ClientConnection {
    /// Shows the client to others on a topic, until it leaves.
    pub async fn announce_presence(
        &self,
        topic: &Topic,
        member: &str,
        meta: Option<Value>,
    ) -> Result<(), ApiError> {
        if member.len() > MEMBER_MAX_BYTES || member.contains('\0') {
            return Err(ApiError::validation(format!(
                "a member_id has {MEMBER_MAX_BYTES} bytes at most, and no NUL"
            )));
        }
        let inner = &self.clients.0;
        let deadline = Instant::now() + LIVE_STATE_TIMEOUT;
        let client = &self.client;
        let map = inner
            .map(&client.namespace, MapKind::Presence, topic, deadline)
            .await
            .map_err(ApiError::validation)?;
        let presence = PresenceEntry {
            at: Timestamp::now().0 / 1_000_000,
            meta,
        };
        let json = serde_json::to_vec(&presence)
            .map_err(|error| errors::unexpected(&error.to_string()))?;
        let change = Change::Own {
            key: map.member(member, client.id),
            value: LiveValue::Json(SharedBytes(json.into())),
            ttl: Some(PRESENCE_TIMEOUT),
            client: client.id,
        };
        let mut owned = client.owned.lock().await;
        let group = inner.cluster.live().group_with(&map);
        owned.record_group(group).map_err(ApiError::validation)?;
        owned.presence = Some(change.clone());
        // A failure here does not fail the subscription. The next renewal retries the update.
        match inner.cluster.live().change(change, deadline).await {
            Ok(ChangeResult::OutOfMemory) => {
                static LIMITER: LogLimiter = LogLimiter::new();
                if LIMITER.due() {
                    tracing::warn!(
                        namespace = %client.namespace, %topic,
                        "a member is not shown as present: the memory for client state is full (--cache-memory)"
                    );
                }
            }
            Ok(_) => {}
            Err(error) => {
                tracing::debug!(%topic, %error, "a presence update failed and will be retried");
            }
        }
        Ok(())
    }
}

/// Renews the presence of all clients regularly, for as long as the node runs.
pub(super) async fn renew(clients: Weak<Inner>) {
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        let Some(clients) = clients.upgrade() else {
            return;
        };
        let local_clients: Vec<Arc<Client>> =
            clients.local_clients.lock().values().cloned().collect();
        let renewals =
            stream::iter(local_clients).for_each_concurrent(RENEWAL_CONCURRENCY, async |client| {
                // Locked, so that a client that has just left is not announced again.
                let owned = client.owned.lock().await;
                if let Some(change) = owned.presence.clone() {
                    let deadline = Instant::now() + LIVE_STATE_TIMEOUT;
                    // An error is ignored, since the next renewal follows soon.
                    let _ = clients.cluster.live().change(change, deadline).await;
                }
            });
        renewals.await;
    }
}

impl Clients {
    /// The members that are present on a topic, each once, in the order of their ids.
    pub async fn members(
        &self,
        namespace: &Namespace,
        topic: &Topic,
    ) -> Result<Vec<PresentMember>, ApiError> {
        let deadline = Instant::now() + LIVE_STATE_TIMEOUT;
        let map = self
            .0
            .map(namespace, MapKind::Presence, topic, deadline)
            .await
            .map_err(ApiError::validation)?;
        let listed = self.0.cluster.live().list(&map, LISTED_MAX, deadline).await;
        Ok(merge_connections(
            listed.map_err(|error| errors::live(&error))?,
        ))
    }
}

/// Lists a member with several connections once, with the time of the first.
fn merge_connections(connections: Vec<ListedEntry>) -> Vec<PresentMember> {
    let mut members: Vec<PresentMember> = Vec::new();
    for connection in connections {
        let name = connection.name.rsplit_once('\0').map(|(name, _)| name);
        let presence = PresenceEntry::read(&connection.value);
        let (Some(name), Some(PresenceEntry { at, meta })) = (name, presence) else {
            continue;
        };
        match members.last_mut() {
            Some(member) if member.member_id == name => {
                if at < member.joined_at {
                    member.joined_at = at;
                    member.joined_at_again = at;
                }
            }
            _ => members.push(PresentMember {
                member_id: name.to_owned(),
                joined_at: at,
                member_id_again: name.to_owned(),
                joined_at_again: at,
                meta,
            }),
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_with_two_connections_is_listed_once() {
        let listed = |name: &str, json: &'static str| ListedEntry {
            name: name.to_owned(),
            value: LiveValue::Json(SharedBytes(json.into())),
            expires_at: None,
            client: None,
        };
        let members = merge_connections(vec![
            listed("ada\0ws-1", r#"{"at":9}"#),
            listed("ada\0ws-2", r#"{"at":7,"meta":{"a":1}}"#),
            listed("bob\0ws-3", r#"{"at":8,"meta":{"b":1}}"#),
        ]);
        let members = serde_json::to_value(members).unwrap();
        let expected = serde_json::json!([
            {"member_id": "ada", "joined_at": 7, "memberId": "ada", "joinedAt": 7},
            {"member_id": "bob", "joined_at": 8, "memberId": "bob", "joinedAt": 8, "meta": {"b": 1}},
        ]);
        assert_eq!(members, expected);
    }
}
