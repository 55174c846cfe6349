//! Black-box tests of Wrangler projects: their configuration, bindings and runtime APIs.

mod assets;
mod cache_scopes;
mod caches;
mod declarations;
mod durable_objects;
mod features;
mod frameworks;
mod html_rewriter;
mod kv_and_r2;
mod kv_and_r2_durability;
mod migrations;
mod miniflare;
mod pass_through;
mod projects;
mod queues;
mod rules;
mod runtime;
mod services;
mod sockets;
mod stacks;
mod streamed_bodies;
mod turbo;
