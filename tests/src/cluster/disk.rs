//! A small, separate file system that a test can fill.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// A tmpfs that is unmounted on drop, or when this process is killed.
#[derive(Debug)]
pub struct SmallDisk {
    path: PathBuf,
    /// Unmounts the tmpfs when its stdin closes, which also happens if this process dies.
    unmounter: Child,
}

impl SmallDisk {
    /// Mounts a tmpfs of `mib` MiB. Requires root.
    pub fn new(path: PathBuf, mib: u64) -> Self {
        std::fs::create_dir_all(&path).expect("the mount point");
        let output = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"])
            .arg(&path)
            .output()
            .expect("running mount");
        assert!(
            output.status.success(),
            "this test mounts a small tmpfs and so needs root with CAP_SYS_ADMIN: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let unmounter = Command::new("sh")
            .args(["-c", r#"read -r _; exec umount -l "$1""#, "sh"])
            .arg(&path)
            .stdin(Stdio::piped())
            .spawn()
            .expect("starting the unmount process");
        Self { path, unmounter }
    }
    /// Whether this process may mount. If not, the test is reported as skipped.
    pub fn is_permitted() -> bool {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mounted = Command::new("unshare")
            .args(["--mount", "mount", "-t", "tmpfs", "tmpfs"])
            .arg(dir.path())
            .output()
            .is_ok_and(|output| output.status.success());
        if !mounted {
            orama_proto::report_skipped!("mounting a tmpfs is not permitted");
        }
        mounted
    }
    /// The mount point.
    pub fn path(&self) -> &Path {
        &self.path
    }
    /// Fills the disk until only `leave_mib` MiB are free.
    pub fn fill(&self, leave_mib: u64) {
        let mut remaining = self.free_bytes().saturating_sub(leave_mib << 20);
        let ballast = self.path.join("ballast");
        let mut file = File::options()
            .create(true)
            .append(true)
            .open(ballast)
            .expect("the ballast");
        let chunk = vec![0xaau8; 1 << 20];
        while remaining > 0 {
            let length = remaining.min(chunk.len() as u64) as usize;
            if file.write_all(&chunk[..length]).is_err() {
                break;
            }
            remaining -= length as u64;
        }
    }
    /// Like [`Self::fill`], but also gives space back. A checkpoint that began before the disk was filled may have taken
    /// what was left.
    pub fn leave_exactly(&self, mib: u64) {
        self.fill(mib);
        let lacking = (mib << 20).saturating_sub(self.free_bytes());
        let ballast = File::options().write(true).open(self.path.join("ballast"));
        let ballast = ballast.expect("the ballast");
        let length = ballast.metadata().expect("its size").len();
        let shrunk = ballast.set_len(length.saturating_sub(lacking));
        shrunk.expect("the ballast shrinks");
    }
    fn free_bytes(&self) -> u64 {
        let stats = rustix::fs::statvfs(&self.path).expect("the file system's size");
        stats.f_bavail * stats.f_frsize
    }
    /// Frees the space that [`Self::fill`] used.
    pub fn free(&self) {
        let _ = std::fs::remove_file(self.path.join("ballast"));
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        drop(self.unmounter.stdin.take());
        let _ = self.unmounter.wait();
    }
}
