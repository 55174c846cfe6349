//! The writes of one turn, or of several that were merged.

use bytes::Bytes;

use crate::durable_objects::store::{
    Alarm, AttachedSize, Attachment, Changes, StagedRows, stored_size,
};

/// The memory of an entry besides its key and value.
const ENTRY_OVERHEAD: usize = 64;

/// A value, or `None` for a key or page that was deleted.
pub(super) type Written = Option<Bytes>;

pub(super) fn key_cost(key: &[u8], value: Option<&Bytes>) -> usize {
    key.len() + page_cost(value)
}

pub(super) fn page_cost(page: Option<&Bytes>) -> usize {
    ENTRY_OVERHEAD + page.map_or(0, Bytes::len)
}

pub(super) fn stored_key_size(key: &[u8], value: Option<&Bytes>) -> u64 {
    stored_size(key.len(), value.map_or(0, Bytes::len))
}

pub(super) fn stored_page_size(page: Option<&Bytes>) -> u64 {
    const NUMBER_DIGITS_MAX: usize = 7;
    stored_size(NUMBER_DIGITS_MAX, page.map_or(0, Bytes::len))
}

/// An object's alarm, and the write that set or deleted it. Two writes may set the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AlarmVersion {
    pub(super) alarm: Option<Alarm>,
    pub(super) generation: u64,
}

#[derive(Default)]
pub(super) struct Layer {
    changes: Changes,
    alarm_generation: u64,
    /// The memory of the keys and pages.
    bytes: usize,
    /// Their size in the database.
    stored_bytes: u64,
    deleted_pages: usize,
    /// The size that all objects may reach, if an SQL deletion has needed new pages in a full namespace.
    pub(super) deletion_ceiling: Option<u64>,
    attached: AttachedSize,
    /// The number of attachments at the last [`Self::clear`].
    attached_at_clear: usize,
}

impl Layer {
    /// Drops the layer's writes, and hides all keys and pages below it. Attachments are not the object's, and stay.
    pub(super) fn clear(&mut self) {
        self.changes = Changes {
            clear: true,
            attachments: std::mem::take(&mut self.changes.attachments),
            ..Changes::default()
        };
        self.alarm_generation = 0;
        self.bytes = 0;
        self.stored_bytes = 0;
        self.deleted_pages = 0;
        self.attached_at_clear = self.changes.attachments.len();
    }

    /// `None` if the layer does not clear.
    pub(super) fn attachments_before_clear(&self) -> Option<Vec<Attachment>> {
        let earlier = self.changes.attachments.iter().take(self.attached_at_clear);
        self.changes.clear.then(|| earlier.cloned().collect())
    }

    pub(super) fn import(&mut self, rows: StagedRows) {
        self.changes.staged = Some(rows).filter(|it| it.batches > 0);
    }

    pub(super) fn changes(&self) -> &Changes {
        &self.changes
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.attached.bytes
    }

    pub(super) fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }

    pub(super) fn deleted_pages(&self) -> usize {
        self.deleted_pages
    }

    pub(super) fn attached(&self) -> AttachedSize {
        self.attached
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes() == 0 && !self.changes.clear && self.changes.alarm.is_none()
    }

    pub(super) fn alarm(&self) -> Option<AlarmVersion> {
        self.changes.alarm.map(|alarm| AlarmVersion {
            alarm,
            generation: self.alarm_generation,
        })
    }

    /// With `None`, the layer leaves the alarm as it is.
    pub(super) fn set_alarm(&mut self, version: Option<AlarmVersion>) {
        self.changes.alarm = version.map(|version| version.alarm);
        self.alarm_generation = version.map_or(0, |version| version.generation);
    }

    /// Returns the entry that the layer had for the key.
    pub(super) fn set_key(&mut self, key: &Bytes, value: Written) -> Option<Written> {
        self.bytes += key_cost(key, value.as_ref());
        self.stored_bytes += stored_key_size(key, value.as_ref());
        let previous = self.changes.keys.insert(key.clone(), value)?;
        self.bytes -= key_cost(key, previous.as_ref());
        self.stored_bytes -= stored_key_size(key, previous.as_ref());
        Some(previous)
    }

    /// Removes the key's entry, so that the layers below show through.
    pub(super) fn forget_key(&mut self, key: &Bytes) {
        if let Some(previous) = self.changes.keys.remove(key) {
            self.bytes -= key_cost(key, previous.as_ref());
            self.stored_bytes -= stored_key_size(key, previous.as_ref());
        }
    }

    pub(super) fn set_page(&mut self, number: u32, page: Written) {
        self.bytes += page_cost(page.as_ref());
        self.stored_bytes += stored_page_size(page.as_ref());
        self.deleted_pages += usize::from(page.is_none());
        if let Some(previous) = self.changes.pages.insert(number, page) {
            self.bytes -= page_cost(previous.as_ref());
            self.stored_bytes -= stored_page_size(previous.as_ref());
            self.deleted_pages -= usize::from(previous.is_none());
        }
    }

    pub(super) fn attach(&mut self, attachments: Vec<Attachment>) {
        self.attached = self.attached.plus(AttachedSize::of(&attachments));
        self.changes.attachments.extend(attachments);
    }

    /// Keeps only the first `count` attachments.
    pub(super) fn truncate_attachments(&mut self, count: usize) {
        let attachments = &mut self.changes.attachments;
        let dropped = attachments.get(count..).unwrap_or_default();
        self.attached = self.attached.minus(AttachedSize::of(dropped));
        attachments.truncate(count);
    }

    /// Applies a later layer. A layer that clears also writes the alarm.
    pub(super) fn merge(&mut self, later: Self) {
        if self.is_empty() {
            *self = later;
            return;
        }
        if later.changes.clear {
            self.clear();
        }
        self.set_alarm(later.alarm().or(self.alarm()));
        for (key, value) in later.changes.keys {
            self.set_key(&key, value);
        }
        for (number, page) in later.changes.pages {
            self.set_page(number, page);
        }
        self.deletion_ceiling = self.deletion_ceiling.max(later.deletion_ceiling);
        self.attach(later.changes.attachments);
    }
}
