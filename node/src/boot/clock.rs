//! Watches the machine's clock for jumps, and stores the trusted time in the data directory.

use std::path::Path;
use std::time::{Duration, Instant};

use orama_cluster::data_dir::clock_file;
use orama_proto::clock::{JUMP_MIN, JumpWatch};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Well below [`JUMP_MIN`], so that a quick restart does not look like a jump.
const STORE_INTERVAL: Duration = Duration::from_secs(JUMP_MIN.as_secs() / 3);

/// Call it before anything can expire.
pub(super) fn start(dir: &Path, settle_time: Duration) -> std::io::Result<()> {
    let mut watch = JumpWatch::new(clock_file::read(dir), settle_time);
    let jump = watch.update();
    match jump {
        Some(seconds @ 0..) => tracing::info!(
            seconds,
            ?settle_time,
            "time has passed since the last run; nothing is deleted by that until the clock has settled"
        ),
        Some(seconds) => warn(seconds, settle_time),
        None => {}
    }
    let dir = dir.to_owned();
    // Its own thread, because the disk may hang.
    let thread = std::thread::Builder::new().name("orama-clock".into());
    thread.spawn(move || run(watch, jump, &dir, settle_time))?;
    Ok(())
}

fn run(mut watch: JumpWatch, mut jump: Option<i64>, dir: &Path, settle_time: Duration) {
    let mut stored: Option<(Instant, bool)> = None;
    loop {
        let trusted = watch.trusted();
        let is_current = |(at, was_established): (Instant, bool)| {
            at.elapsed() < STORE_INTERVAL && was_established == trusted.is_established
        };
        if !stored.is_some_and(is_current) {
            stored = Some((Instant::now(), trusted.is_established));
            // A fault of the disk is reported elsewhere, and an older time only delays deletions.
            if let Err(error) = clock_file::write(dir, trusted) {
                tracing::debug!(%error, "cannot store the time");
            }
        }
        std::thread::park_timeout(CHECK_INTERVAL);
        let previous = std::mem::replace(&mut jump, watch.update());
        match (previous, jump) {
            (None, Some(seconds)) => warn(seconds, settle_time),
            (Some(_), None) => {
                tracing::info!("the clock has settled");
                stored = None;
            }
            _ => {}
        }
    }
}

fn warn(seconds: i64, settle_time: Duration) {
    if seconds > 0 {
        tracing::warn!(
            seconds,
            ?settle_time,
            "the clock has jumped forward; nothing is deleted by the new time until it has settled"
        );
    } else {
        tracing::warn!(
            seconds,
            ?settle_time,
            "the clock has jumped back; the node keeps its previous time until the new one has settled"
        );
    }
}
