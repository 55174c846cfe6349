//! Makes writes fail with EIO, or hang, in chosen directories of running nodes.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::process::Command;

use parking_lot::Mutex;
use tempfile::TempDir;

use crate::Node;
use crate::cluster::Options;

/// The table that `disk_faults.c` reads. A slot is one byte with its [`Mode`], and a path that ends with a zero.
const SLOTS: usize = 128;
const SLOT_BYTES: usize = 512;

enum Mode {
    Healthy,
    Failing,
    Hanging,
}

/// A part of a node's data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Area {
    /// All of it.
    Disk,
    /// The node's replica of this data group, which then stops or cannot start.
    Replica(u32),
    /// The rebuilds in this data group. A fenced database then stays fenced.
    Rebuilds(u32),
    /// Copies of databases from other nodes. A database that missed a restore then stays fenced.
    DatabaseCopies,
    /// New modules and static assets.
    Blobs,
    /// New stored files.
    Files,
}

impl Area {
    fn prefix(self) -> String {
        match self {
            Self::Disk => String::new(),
            Self::Replica(group) => format!("databases/{group:08x}/"),
            Self::Rebuilds(group) => format!("databases/{group:08x}/staged/"),
            Self::DatabaseCopies => "databases/copies/".into(),
            Self::Blobs => "blobs/tmp/".into(),
            Self::Files => "files/tmp/".into(),
        }
    }
}

/// The disk faults of one cluster.
pub struct DiskFaults {
    dir: TempDir,
    table: File,
    /// The path in each slot. It never changes, so that a node cannot read half of it.
    prefixes: Mutex<Vec<String>>,
}

impl Default for DiskFaults {
    fn default() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/src/disk_faults.c");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-Wall", "-Werror", source, "-o"]);
        let output = compiler
            .arg(dir.path().join("faults.so"))
            .output()
            .expect("a C compiler");
        assert!(output.status.success(), "{output:?}");
        let table = File::create(dir.path().join("table")).expect("a file");
        let empty = vec![0; SLOTS * SLOT_BYTES];
        table.write_all_at(&empty, 0).expect("the empty table");
        Self {
            dir,
            table,
            prefixes: Mutex::default(),
        }
    }
}

impl DiskFaults {
    /// Options for a cluster whose nodes obey these faults. They may log the injected errors, and fence a database
    /// after replaying a restore from before they joined.
    pub fn options(&self, data_groups: u32) -> Options {
        let path = |name: &str| self.dir.path().join(name).display().to_string();
        let allowed = [
            "Input/output error",
            "the past copy for entry",
            "its rebuild did not end",
        ];
        Options {
            env: vec![
                ("LD_PRELOAD".into(), path("faults.so")),
                ("DISK_FAULTS_FILE".into(), path("table")),
                ("ORAMA_DATA_GROUPS".into(), data_groups.to_string()),
            ],
            allowed: allowed.map(String::from).into(),
            ..Options::default()
        }
    }

    /// Fails every write to this area from now on. The node need not have started yet.
    pub fn fail(&self, node: &Node, area: Area) {
        self.switch(self.slot(node, area), Mode::Failing);
    }

    /// Blocks every write to the node's data directory, until the fault is healed.
    pub fn hang(&self, node: &Node) {
        self.switch(self.slot(node, Area::Disk), Mode::Hanging);
    }

    /// Ends the faults of this area on every node.
    pub fn heal(&self, area: Area) {
        let prefixes = self.prefixes.lock();
        for (slot, prefix) in prefixes.iter().enumerate() {
            if prefix.ends_with(&area.prefix()) {
                self.switch(slot, Mode::Healthy);
            }
        }
    }

    /// Ends all faults.
    pub fn heal_all(&self) {
        for slot in 0..self.prefixes.lock().len() {
            self.switch(slot, Mode::Healthy);
        }
    }

    fn slot(&self, node: &Node, area: Area) -> usize {
        let prefix = format!("{}/{}", real_data_dir(node).display(), area.prefix());
        let mut prefixes = self.prefixes.lock();
        if let Some(slot) = prefixes.iter().position(|known| *known == prefix) {
            return slot;
        }
        let slot = prefixes.len();
        assert!(slot < SLOTS, "too many disk faults");
        assert!(prefix.len() + 2 <= SLOT_BYTES, "{prefix} is too long");
        self.write(slot * SLOT_BYTES + 1, prefix.as_bytes());
        prefixes.push(prefix);
        slot
    }

    fn switch(&self, slot: usize, mode: Mode) {
        self.write(slot * SLOT_BYTES, &[mode as u8]);
    }

    fn write(&self, at: usize, bytes: &[u8]) {
        let written = self.table.write_all_at(bytes, at as u64);
        written.expect("the table is written");
    }
}

/// The data directory without symbolic links, as the kernel names open files. It need not exist yet.
fn real_data_dir(node: &Node) -> PathBuf {
    let dir = node.data_dir();
    let parent = dir
        .parent()
        .expect("the data directory's parent")
        .canonicalize()
        .expect("an existing directory");
    parent.join(dir.file_name().expect("the data directory's name"))
}
