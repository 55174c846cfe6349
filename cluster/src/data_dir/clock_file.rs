//! The last time that the node trusted, so that it can tell a wrong clock at its next start.

use std::io;
use std::path::Path;

use orama_proto::Timestamp;
use orama_proto::clock::TrustedTime;

use super::{read_small, write_atomically};

const NAME: &str = "clock";
const ESTABLISHED: &str = "established";
const NEW: &str = "new";

/// `None` if the file is missing or damaged.
pub fn read(dir: &Path) -> Option<TrustedTime> {
    let text = read_small(&dir.join(NAME)).ok()?;
    let (time, state) = text.trim_end().split_once(' ')?;
    Some(TrustedTime {
        time: Timestamp::parse(time)?,
        is_established: state == ESTABLISHED,
    })
}

pub fn write(dir: &Path, trusted: TrustedTime) -> io::Result<()> {
    let state = if trusted.is_established {
        ESTABLISHED
    } else {
        NEW
    };
    write_atomically(dir, NAME, &format!("{} {state}\n", trusted.time))
}
