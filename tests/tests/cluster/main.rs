//! Several nodes as one platform: how they come together, grow, shrink, fail and return.

mod audit;
mod backup;
mod basics;
mod deploys;
mod erasure;
mod faults;
mod last_use;
mod leader;
mod limits;
mod logs;
mod opentelemetry;
mod rate_limits;
mod readiness;
mod recovery;
mod resize;
mod returning;
mod router;
mod scaling;
mod strangers;
mod traceparent;
mod upgrade;
mod usage;
mod waiting;
mod workers;
mod workflows;
mod zones;
