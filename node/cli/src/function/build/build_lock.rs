//! Allows only one build of a project at a time.

use std::fs::{File, TryLockError};
use std::time::Duration;

use super::super::super::output::Output;
use super::super::project::Project;

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Prevents other builds of the project until it is dropped, also by a crash.
pub struct BuildLock(#[allow(dead_code)] Option<File>);

impl BuildLock {
    /// Waits until no other process builds the project. The directory itself is locked, so that no lock file is
    /// left in it. File systems without locks are not protected.
    pub async fn acquire(project: &Project, out: &mut Output) -> Self {
        let Ok(dir) = File::open(&project.dir) else {
            return Self(None);
        };
        let mut has_announced = false;
        loop {
            match dir.try_lock() {
                Ok(()) => return Self(Some(dir)),
                Err(TryLockError::Error(_)) => return Self(None),
                Err(TryLockError::WouldBlock) => {}
            }
            if !has_announced {
                out.progress("Waiting for another build of this project...");
                has_announced = true;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
