//! The SQL databases of the namespaces: from functions, over HTTP, on the command line, and on
//! every replica.

mod cli;
mod faults;
mod from_functions;
mod http;
mod large;
mod lifecycle;
mod many;
mod migrations;
mod recovery;
mod replicas;
mod saved_files;
mod scrub;
mod search;
mod sheets;
mod upkeep;
