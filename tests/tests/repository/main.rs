//! Checks the repository's rules, and that its documents, examples, scripts and packages work.

mod call_push;
mod dashboards;
mod dependencies;
mod docker;
mod documented_commands;
mod documents;
mod example;
mod front_page;
mod guarantees_page;
mod host_functions;
mod installation;
mod limits_page;
mod messenger;
mod metrics_page;
mod nginx;
mod openapi;
mod prometheus;
mod quickstart;
mod relay;
mod sdk_parity;
mod seats;
mod shopping_list;
mod style;
mod three_nodes;
mod tls;
