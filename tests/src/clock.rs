//! A wall clock that a test can set while a node runs.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;

use orama_proto::Timestamp;
use tempfile::TempDir;

use crate::wait::eventually;
use crate::{Node, NodeBuilder};

pub struct Clock {
    dir: TempDir,
    offset: File,
}

impl Default for Clock {
    fn default() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/src/clock.c");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-Wall", "-Werror", source, "-ldl", "-o"]);
        let output = compiler
            .arg(dir.path().join("clock.so"))
            .output()
            .expect("a C compiler");
        assert!(output.status.success(), "{output:?}");
        let offset = File::create(dir.path().join("offset")).expect("a file");
        let clock = Self { dir, offset };
        clock.set_ahead(0);
        clock
    }
}

impl Clock {
    /// Makes a node read this clock, and delete by it a second after a jump.
    pub fn install_trusted(&self, builder: NodeBuilder) -> NodeBuilder {
        self.install(builder).env("ORAMA_CLOCK_SETTLE_TIME", "1s")
    }

    /// Sets the clock of a node from [`Self::install_trusted`], and waits until it has stored the new time.
    pub async fn skip_ahead(&self, node: &Node, seconds: i64) {
        let target = Timestamp::now().secs().saturating_add_signed(seconds);
        self.set_ahead(seconds);
        eventually(async || {
            let stored = std::fs::read_to_string(node.data_dir().join("clock")).unwrap_or_default();
            let time = stored.split(' ').next().and_then(Timestamp::parse);
            let has_settled = time.is_some_and(|time| time.secs() + 1 >= target);
            has_settled.then_some(()).ok_or(stored)
        })
        .await;
    }

    /// Makes a node read this clock.
    pub fn install(&self, builder: NodeBuilder) -> NodeBuilder {
        let variables = self.env().into_iter();
        variables.fold(builder, |builder, (name, value)| builder.env(&name, value))
    }

    /// The environment of a node that reads this clock.
    pub fn env(&self) -> Vec<(String, String)> {
        let path = |name: &str| self.dir.path().join(name).display().to_string();
        vec![
            ("LD_PRELOAD".into(), path("clock.so")),
            ("CLOCK_OFFSET_FILE".into(), path("offset")),
        ]
    }

    pub fn set_ahead(&self, seconds: i64) {
        let written = self.offset.write_all_at(&seconds.to_ne_bytes(), 0);
        written.expect("the offset is written");
    }
}
