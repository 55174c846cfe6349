//! The web console, in Chromium against real nodes.

mod database;
mod durable_objects;
mod files_and_topics;
mod functions;
mod long_names;
mod operator;
mod queues_and_security;
mod session;
mod stores;
mod workers;
mod workflows;
