//! Shared code of the benchmarks: load generators, baselines, statistics and the results page.

pub mod baseline;
pub mod compiled;
pub mod engine;
pub mod etcd;
pub mod facts;
pub mod fixed_load;
pub mod in_process;
pub mod load;
pub mod nats;
pub mod nodes;
pub mod postgres;
pub mod redis;
pub mod report;
pub mod runtimes;
pub mod static_server;
pub mod statistics;
