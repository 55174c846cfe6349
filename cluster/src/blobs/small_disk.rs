//! A tmpfs of a given size, for tests that need a full disk.

use std::path::Path;
use std::process::Command;

/// A mounted tmpfs; unmounted when dropped.
pub(crate) struct SmallDisk(tempfile::TempDir);

impl SmallDisk {
    /// Mounts a disk of `kib` kibibytes. This needs root, and panics without it.
    pub(crate) fn mount(kib: u32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let run = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={kib}k"), "orama-test"])
            .arg(dir.path())
            .output()
            .expect("the disk-full tests need the program mount");
        assert!(
            run.status.success(),
            "the disk-full tests mount a tmpfs and need root (or: unshare -Urm cargo test): {}",
            String::from_utf8_lossy(&run.stderr)
        );
        Self(dir)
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
