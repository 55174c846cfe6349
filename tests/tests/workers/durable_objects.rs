//! Durable Objects of Wrangler projects.

mod admin;
mod failover;
mod migrations;
mod operations;
mod platform;
