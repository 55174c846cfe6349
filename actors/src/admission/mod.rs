//! Decides whether a request may run: the operator's limits (`quotas`), a function's own `rate_limit`, and load
//! shedding (`cpu`). `OVERVIEW.md` lists all checks in order.

pub mod cpu;
pub mod quotas;
pub mod rate_limit;
