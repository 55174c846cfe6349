//! The disk of the temporary directory, which holds the data of every server.

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, ensure};

const PAGE_BYTES: usize = 4096;
const PAGES: usize = 50;

pub(super) struct Disk {
    /// The type of the file system, such as `ext4`.
    pub(super) file_system: String,
    file: File,
}

impl Disk {
    /// Fails if the temporary directory is in memory, where a sync costs nothing.
    pub(super) fn open() -> anyhow::Result<Self> {
        let output = Command::new("df")
            .arg("--output=fstype")
            .arg(std::env::temp_dir())
            .output()?;
        let output = String::from_utf8(output.stdout)?;
        let file_system = output.lines().nth(1).context("df failed")?.trim();
        ensure!(
            !["tmpfs", "ramfs"].contains(&file_system),
            "the temporary directory is on {file_system}; set TMPDIR to a directory on a disk"
        );
        let mut file = tempfile::tempfile()?;
        file.write_all(&vec![0; PAGES * PAGE_BYTES])?;
        file.sync_all()?;
        Ok(Self {
            file_system: file_system.to_owned(),
            file,
        })
    }

    /// Overwrites and syncs one page after another, like a recycled write-ahead log. Returns the nanoseconds of each.
    pub(super) fn time_syncs(&self) -> anyhow::Result<Vec<u64>> {
        let mut nanos = Vec::new();
        for page in 0..PAGES {
            let offset = u64::try_from(page * PAGE_BYTES)?;
            let started_at = Instant::now();
            self.file.write_all_at(&[1; PAGE_BYTES], offset)?;
            self.file.sync_data()?;
            nanos.push(u64::try_from(started_at.elapsed().as_nanos())?);
        }
        Ok(nanos)
    }
}
