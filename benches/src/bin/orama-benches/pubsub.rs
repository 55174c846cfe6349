//! Pub/sub fan-out. `PUBSUB_SECONDS` (1) is the time for each measurement.

mod client;
pub(crate) mod fan_out;

use std::time::Duration;

use orama_tests::setting;

fn duration() -> Duration {
    Duration::from_secs(setting("PUBSUB_SECONDS", setting("MESSAGES_SECONDS", 1)))
}
