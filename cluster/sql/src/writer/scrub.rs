//! Applies a scrub entry. As in a compaction, a new file replaces the old one together with the mark.

use std::path::Path;
use std::time::{Duration, Instant};

use orama_proto::sql::SqlOutcome;

use super::{Applied, Item, Writer, advance_mark};
use crate::EngineFault;
use crate::databases::sqlite_fault;
use crate::disk::sidecar;
use crate::scrub::write_scrubbed;

impl Writer {
    pub(super) fn scrub(&mut self, item: &Item<'_>) -> Result<Applied, EngineFault> {
        let started_at = Instant::now();
        // If a crash leaves these files behind, the next startup deletes them as unreferenced.
        let draft = self.path.with_extension("draft");
        let scrubbed = self.path.with_extension("scrubbed");
        let remove = || {
            for file in [&draft, &scrubbed] {
                let _ = std::fs::remove_file(file);
                let _ = std::fs::remove_file(sidecar(file, "-journal"));
            }
        };
        remove();
        let applied = self.scrub_through(item, &draft, &scrubbed);
        remove();
        applied.map(|applied| Applied {
            took: started_at.elapsed(),
            ..applied
        })
    }

    fn scrub_through(
        &mut self,
        item: &Item<'_>,
        draft: &Path,
        scrubbed: &Path,
    ) -> Result<Applied, EngineFault> {
        let result = write_scrubbed(&self.path, draft, scrubbed);
        let outcome = match result.map_err(|error| sqlite_fault(&error))? {
            None => SqlOutcome::Committed(Vec::new()),
            Some(error) => SqlOutcome::RolledBack {
                failed: 0,
                error,
                before: Vec::new(),
            },
        };
        let mut mark = self.mark;
        let applied = advance_mark(&mut mark, item, 0, outcome, Duration::ZERO);
        self.install(scrubbed, mark)?;
        Ok(applied)
    }
}
