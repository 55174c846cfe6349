//! Reads a history's files after a start.

use std::fs::{self, OpenOptions};
use std::io;

use orama_proto::Timestamp;

use super::super::gap;
use super::super::segment::{self, Record};
use super::{Base, CHANGES, Segment, Store};
use crate::databases::layout;
use crate::disk;

impl Store {
    /// Reads the files, and truncates records that a crash left incomplete. Fails if the records end before the entry
    /// given to [`Self::new`].
    pub(in super::super) fn load(&mut self) -> io::Result<()> {
        let names = layout::names(&self.dir)?;
        for name in &names {
            let bytes = fs::metadata(self.dir.join(name))?.len();
            self.bases.extend(Base::parse(name, bytes));
            let after = name.strip_suffix(".log").and_then(|n| n.parse().ok());
            self.segments
                .extend(after.map(|after| Segment { after, bytes }));
        }
        self.bases.sort_by_key(|base| base.index);
        self.segments.sort_by_key(|segment| segment.after);
        // Segments before the durable entry were synced, and are not read.
        let durable = self.last;
        let base = self.bases.iter().rfind(|base| base.index <= durable);
        let Some(base) = base.or(self.bases.first()).copied() else {
            return if names.is_empty() {
                Ok(())
            } else {
                self.clear()
            };
        };
        let mut position = self.segments.partition_point(|s| s.after < base.index);
        let mut last = base.index;
        let mut next_at = base.since;
        if let Some(later) = self.segments[position..]
            .iter()
            .rposition(|s| s.after < durable)
        {
            position += later;
            last = self.segments[position].after;
        }
        while let Some(segment) = self.segments.get_mut(position).filter(|s| s.after == last) {
            let path = segment.path(&self.dir);
            let bytes = fs::read(&path)?;
            let mut rest = &bytes[..];
            while let Some(record) = segment::read::<Record<'_>>(&mut rest) {
                last = record.index;
                next_at = Timestamp(record.at.0.saturating_add(1));
            }
            if !rest.is_empty() {
                segment.bytes = (bytes.len() - rest.len()) as u64;
                let file = OpenOptions::new().write(true).open(&path)?;
                file.set_len(segment.bytes)?;
            }
            self.unsynced.insert(path);
            position += 1;
        }
        if last < durable {
            return Err(gap());
        }
        for segment in self.segments.drain(position..) {
            disk::remove_file(&segment.path(&self.dir))?;
        }
        let first = self.bases[0].index;
        for segment in self.segments.extract_if(.., |s| s.after < first) {
            disk::remove_file(&segment.path(&self.dir))?;
        }
        let valid_bases = self.bases.partition_point(|base| base.index <= last);
        for base in self.bases.drain(valid_bases..) {
            disk::remove_file(&base.path(&self.dir))?;
        }
        self.last = last;
        self.last_written = last;
        self.next_at = next_at;
        self.last_base_at = self.bases.last().map_or(next_at, |base| base.since);
        let changes = fs::read(self.dir.join(CHANGES)).unwrap_or_default();
        self.changes = segment::read(&mut &changes[..]).unwrap_or_default();
        self.load_corrections();
        self.dir_changed();
        Ok(())
    }
}
