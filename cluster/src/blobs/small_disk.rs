//! A tmpfs of a given size, for tests that need a full disk.

use std::path::Path;
use std::process::Command;

/// A mounted tmpfs; unmounted when dropped.
pub(crate) struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    /// Mounts a disk of `kib` kibibytes. Without the permission to mount, it reports the test as skipped.
    pub(crate) fn mount(kib: u32) -> Option<Self> {
        let dir = tempfile::tempdir().unwrap();
        let run = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={kib}k"), "orama-test"])
            .arg(dir.path())
            .output();
        if !run.is_ok_and(|output| output.status.success()) {
            orama_proto::report_skipped!("mounting a tmpfs is not permitted");
            return None;
        }
        Some(Self(dir))
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // The unmount is lazy, because a failed test may still have open files.
        let _ = Command::new("umount").arg("-l").arg(self.path()).status();
    }
}
