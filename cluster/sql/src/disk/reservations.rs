//! Reserves disk space for rewrites and copies of databases, so that concurrent ones do not count on the same bytes.
//!
//! A reservation counts in full until it is dropped, although its holder has already written a part. Work that does not
//! fit beside the others therefore waits for them, and fails at once only if it is alone.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::free_bytes;

/// How long [`reserve`] waits for other reservations.
const TIMEOUT: Duration = Duration::from_secs(30);

static LEDGER: Ledger = Ledger::new();

/// The reservations of all groups.
struct Ledger {
    /// Reserved bytes by file system.
    reserved: Mutex<BTreeMap<u64, u64>>,
    released: Condvar,
}

/// Disk space that is promised to its holder. Do not wait for a database's lock while holding it.
#[must_use]
pub struct Reservation {
    ledger: &'static Ledger,
    device: u64,
    bytes: u64,
}

/// Reserves `bytes` on the file system of `path`, such that `keep_free` bytes remain. Blocks while other reservations
/// are in the way.
///
/// # Errors
/// `StorageFull` if the bytes do not fit.
pub fn reserve(path: &Path, bytes: u64, keep_free: u64) -> io::Result<Reservation> {
    reserve_within(path, bytes, keep_free, TIMEOUT)
}

/// Like [`reserve`], with the time to wait for other reservations.
pub fn reserve_within(
    path: &Path,
    bytes: u64,
    keep_free: u64,
    timeout: Duration,
) -> io::Result<Reservation> {
    let device = path.metadata().map_or(0, |metadata| metadata.dev());
    let spare = || free_bytes(path).map_or(u64::MAX, |free| free.saturating_sub(keep_free));
    LEDGER.reserve(device, bytes, spare, Instant::now() + timeout)
}

impl Ledger {
    const fn new() -> Self {
        Self {
            reserved: Mutex::new(BTreeMap::new()),
            released: Condvar::new(),
        }
    }

    fn reserve(
        &'static self,
        device: u64,
        bytes: u64,
        spare: impl Fn() -> u64,
        deadline: Instant,
    ) -> io::Result<Reservation> {
        let mut reserved = self.reserved.lock();
        loop {
            let by_others = reserved.get(&device).copied().unwrap_or(0);
            let total = by_others.saturating_add(bytes);
            if total < spare() {
                reserved.insert(device, total);
                return Ok(Reservation {
                    ledger: self,
                    device,
                    bytes,
                });
            }
            if by_others == 0 || Instant::now() >= deadline {
                let message = format!("the disk has no space for {bytes} more bytes");
                return Err(io::Error::new(ErrorKind::StorageFull, message));
            }
            self.released.wait_until(&mut reserved, deadline);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(reserved) = self.ledger.reserved.lock().get_mut(&self.device) {
            *reserved -= self.bytes;
        }
        self.ledger.released.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    fn far_deadline() -> Instant {
        Instant::now() + Duration::from_secs(600)
    }

    #[test]
    fn reservations_share_the_space_of_a_file_system() {
        static LEDGER: Ledger = Ledger::new();
        let reserve = |device, bytes| LEDGER.reserve(device, bytes, || 100, Instant::now());
        let first = reserve(1, 60).unwrap();
        assert_eq!(reserve(1, 60).err().unwrap().kind(), ErrorKind::StorageFull);
        assert!(reserve(1, 30).is_ok());
        assert!(reserve(2, 60).is_ok());
        drop(first);
        assert!(reserve(1, 60).is_ok());
        // There is nobody to wait for.
        assert!(LEDGER.reserve(1, u64::MAX, || 100, far_deadline()).is_err());
    }

    #[test]
    fn reservations_that_do_not_fit_together_take_turns() {
        static LEDGER: Ledger = Ledger::new();
        let written = AtomicU64::new(0);
        let rewrite = || {
            let spare = || 100 - written.load(Ordering::SeqCst);
            let _reservation = LEDGER.reserve(1, 60, spare, far_deadline()).unwrap();
            assert_eq!(written.fetch_add(60, Ordering::SeqCst), 0);
            std::thread::yield_now();
            written.fetch_sub(60, Ordering::SeqCst);
        };
        std::thread::scope(|scope| {
            for _ in 0..6 {
                scope.spawn(|| (0..100).for_each(|_| rewrite()));
            }
        });
    }
}
