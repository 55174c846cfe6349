//! Records what invocations do: counters (`metering`), invocation records (`journal`) and OTLP export (`telemetry`).

pub mod journal;
pub mod metering;
pub mod telemetry;
