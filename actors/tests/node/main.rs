//! A node without HTTP: the platform over the real stores and the real engine.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a panic fails the test"
)]

mod cluster;
mod data_keys;
mod events;
mod functions;
mod push;
mod routing;
mod secrets;
mod support;
/// The mock HTTP server of the end-to-end tests.
#[path = "../../../tests/src/upstream.rs"]
mod upstream;
