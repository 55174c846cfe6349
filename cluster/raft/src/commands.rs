//! Lets a disk machine read already applied commands from the log, to rebuild a database from an older copy.

use std::io;

use openraft::EntryPayload;

use super::disk_machine::CommandLog;
use super::log::GroupLog;

/// The size limit of one read. A read returns at least one entry.
const READ_BYTES: usize = 1 << 20;

fn purged_error(index: u64) -> io::Error {
    io::Error::new(
        io::ErrorKind::NotFound,
        format!("the log no longer has entry {index}"),
    )
}

impl CommandLog for GroupLog {
    // Entries may be purged during the read. Each batch must start where the previous batch ended, so that no entry is
    // silently skipped.
    fn commands(
        &self,
        after: u64,
        to: u64,
        each: &mut dyn FnMut(u64, &[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut from = after.saturating_add(1);
        while from <= to {
            let (entries, _) = self
                .read(from, to.saturating_add(1), READ_BYTES)
                .map_err(io::Error::other)?;
            if entries.first().map(|entry| entry.log_id.index) != Some(from) {
                return Err(purged_error(from));
            }
            for entry in entries {
                if entry.log_id.index != from {
                    return Err(purged_error(from));
                }
                if let EntryPayload::Normal(command) = &entry.payload {
                    each(from, &command.0)?;
                }
                from = from.saturating_add(1);
            }
        }
        Ok(())
    }
}
