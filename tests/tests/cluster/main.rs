//! Several nodes as one platform: how they come together, grow, shrink, fail and return.

mod backup;
mod basics;
mod deploys;
mod faults;
mod last_use;
mod leader;
mod logs;
mod readiness;
mod recovery;
mod resize;
mod returning;
mod router;
mod scaling;
mod strangers;
mod traceparent;
mod upgrade;
mod waiting;
mod workers;
mod zones;
