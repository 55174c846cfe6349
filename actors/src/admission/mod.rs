//! Decides whether a request may run: the operator's limits (`quotas`), a function's own `rate_limit`, and load
//! shedding (`cpu`). `OVERVIEW.md` lists all checks in order. Admitted invocations wait in a `queue`.

pub mod cpu;
pub(crate) mod queue;
pub mod quotas;
pub mod rate_limit;
pub mod saturation;
