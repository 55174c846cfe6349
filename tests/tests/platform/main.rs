//! Black-box tests of the platform's other features: authentication, pub/sub, the cache, files, the CLI, shutdown,
//! crashes and damaged disks.

mod api_keys;
mod audit;
mod cache;
mod cli;
mod cli_versions;
mod console;
mod console_api;
mod console_port;
mod crash;
mod damage;
mod destructive_requests;
mod development;
mod development_settings;
mod environments;
mod limits;
mod memory;
mod metering;
mod metrics_access;
mod oidc;
mod opentelemetry;
mod operations;
mod operators;
mod ordinary_go;
mod permissions;
mod public_address;
mod pubsub;
mod rate_limits;
mod shutdown;
mod signing;
mod storage;
mod tenant_isolation;
mod tenants;
mod unknown_input;
mod usage;
mod wallets;
