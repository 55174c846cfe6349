//! Runs a compiler in its own process group, so that it can be stopped together with its child processes.

use std::io;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

/// The process group of a compiler. Dropping it sends SIGTERM to the group, which lets `go` remove its temporary files.
pub(super) struct ProcessGroup(Option<Pid>);

impl ProcessGroup {
    pub(super) fn spawn(command: &mut Command) -> io::Result<(Child, Self)> {
        // Disable `kill_on_drop`, whose SIGKILL would not let the compiler stop its child processes.
        let child = command.process_group(0).kill_on_drop(false).spawn()?;
        let id = child.id().and_then(|id| i32::try_from(id).ok());
        Ok((child, Self(id.and_then(Pid::from_raw))))
    }

    /// Disarms the guard after the compiler has exited, so that any daemons it started keep running.
    pub(super) fn ended(mut self) {
        self.0 = None;
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            // Ignore errors: the group may have exited already.
            let _ = kill_process_group(group, Signal::TERM);
        }
    }
}
