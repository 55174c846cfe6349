//! Keeps out a second process with the key of a running node, such as a clone of its machine.
//!
//! This comes before the link is used. A copy that got as far as Raft would make the running node look as if it had lost
//! entries.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;

use super::hello::ControlMessage;
use super::link::{CloseReason, Link};
use super::shared::Shared;
use super::{Lane, Service};

/// A process that is silent for this long is replaced. A silent link would end after the same time.
const PING_TIMEOUT: Duration = Duration::from_secs(3);
const NOTICE_TIMEOUT: Duration = Duration::from_millis(500);

/// The node's other links that are or may soon be in use.
pub(super) fn other_links(link: &Link, shared: &Shared) -> Vec<Arc<Link>> {
    let mut links = shared.links.connections(Some(link.node));
    links.retain(|other| {
        other.connection != link.connection && other.has_peer_hello() && !other.has_ended()
    });
    links
}

/// Checks a new link against the `others` of its node, and closes those of a process that no longer responds. Returns
/// why the new link must be closed instead.
pub(super) async fn check(link: &Link, others: Vec<Arc<Link>>) -> Result<(), CloseReason> {
    let Some(newcomer) = send(link, ControlMessage::Ping, PING_TIMEOUT).await else {
        return Err(CloseReason::silent());
    };
    let candidates = others
        .iter()
        .filter(|other| other.process_id.get() != Some(&newcomer));
    let rivals = candidates.map(|other| async {
        match send(other, ControlMessage::Ping, PING_TIMEOUT).await {
            Some(process_id) => process_id != newcomer,
            None => {
                other.end(CloseReason::silent());
                false
            }
        }
    });
    if !join_all(rivals).await.contains(&true) {
        return Ok(());
    }
    // A lost notice is repeated with the next dial.
    send(link, ControlMessage::AlreadyRunning, NOTICE_TIMEOUT).await;
    Err(CloseReason::duplicate_process())
}

async fn send(link: &Link, message: ControlMessage, within: Duration) -> Option<Bytes> {
    let body = message.encode().ok()?;
    let client = link.client(Lane::Heartbeat);
    let response = client.call(Service::Hello, body.into(), Instant::now() + within);
    response.await.ok()
}
