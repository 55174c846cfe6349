//! What the platform offers and promises beside functions and databases: access, messages, cache,
//! files, the command line, stops, crashes and damaged disks.

mod audit;
mod between_tenants;
mod cache;
mod cli;
mod console;
mod console_api;
mod console_port;
mod crash;
mod damage;
mod development;
mod limits;
mod memory;
mod messages;
mod metering;
mod oidc;
mod opentelemetry;
mod operations;
mod permissions;
mod rate_limits;
mod stopping;
mod storage;
mod tenants;
mod usage;
mod wallets;
