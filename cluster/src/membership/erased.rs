//! The `erased` file records the latest namespace deletion whose logs, modules and stored files this node has erased.
//! After a restart, the node uses it to detect missed or unfinished deletions.

use std::io;

use super::Cluster;
use crate::data_dir::{DataDir, read_small, write_atomically};

const FILE: &str = "erased";

/// A value that changes whenever a namespace is deleted, and never otherwise.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Deletions(String);

impl Cluster {
    /// The deletions in this node's copy of the metadata.
    pub fn deletions(&self) -> Deletions {
        match self.meta().deleted_up_to() {
            (newest, _) if newest.0 == 0 => Deletions::default(),
            (newest, older) => Deletions(format!("{} {older}\n", newest.0)),
        }
    }

    /// The value that [`Self::record_erased`] stored last. Blocks.
    pub fn erased(&self) -> Deletions {
        Deletions(read_small(&self.core.dir.join(FILE)).unwrap_or_default())
    }

    /// Records that the data of these deletions is erased. Blocks.
    pub fn record_erased(&self, deletions: &Deletions) -> io::Result<()> {
        write_atomically(&self.core.dir, FILE, &deletions.0)
    }

    /// See [`DataDir::remove_left`]. Blocks.
    pub fn remove_left_data(&self) -> io::Result<()> {
        DataDir::remove_left(&self.core.dir)
    }
}
