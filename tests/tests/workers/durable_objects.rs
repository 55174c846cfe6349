//! Durable Objects.

mod admin;
mod failover;
mod languages;
mod libraries;
mod migrations;
mod operations;
mod platform;
mod sockets;
mod without_wrangler;
