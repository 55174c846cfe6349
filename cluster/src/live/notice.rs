//! Notifications for a topic's subscribers about changes to entries that clients own.

use orama_proto::{ClientId, Namespace, Topic};

use super::change::{Effect, RemovalReason};
use super::key::MapKind;
use super::replica::Frame;
use super::value::LiveValue;

/// An entry that a client owns was set or removed.
#[derive(Debug, Clone)]
pub struct Notice {
    pub namespace: Namespace,
    /// Whether the entry is ephemeral state or presence.
    pub kind: MapKind,
    pub topic: Topic,
    /// The name of the entry, or of the member who is present.
    pub name: String,
    pub client: ClientId,
    /// The new value, or why the entry was removed.
    pub update: Result<LiveValue, RemovalReason>,
}

/// The notices that follow from a frame, in the order of its effects.
pub(super) fn from_frame(frame: &Frame) -> Vec<Notice> {
    let updates = frame.effects.iter().filter_map(|effect| match effect {
        Effect::Own {
            key,
            value,
            client,
            notify: true,
            ..
        } => Some((key, *client, Ok(value.clone()))),
        Effect::Disown {
            key,
            client,
            reason,
            notify: true,
        } => Some((key, *client, Err(*reason))),
        _ => None,
    });
    let notices = updates.filter_map(|(key, client, update)| {
        let (namespace, kind, topic, name) = key.notice_subject()?;
        Some(Notice {
            namespace,
            kind,
            topic,
            name: name.to_owned(),
            client,
            update,
        })
    });
    notices.collect()
}
