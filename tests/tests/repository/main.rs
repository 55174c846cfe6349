//! The repository itself: its rules, and that documents, examples, scripts and packages do what they
//! say.

mod dashboards;
mod dependencies;
mod docker;
mod documented_commands;
mod documents;
mod example;
mod host_functions;
mod installation;
mod metrics_page;
mod nginx;
mod openapi;
mod packages;
mod prometheus;
mod quickstart;
mod shopping_list;
mod three_nodes;
mod tls;
