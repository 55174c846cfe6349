//! The SQL databases of the namespaces: from functions, over HTTP, on the command line, and on
//! every replica.

mod cli;
mod csv_import;
mod encodings;
mod exact_imports;
mod faults;
mod from_functions;
mod http;
mod large;
mod lifecycle;
mod maintenance;
mod maintenance_space;
mod many;
mod migrations;
mod read_sessions;
mod recovery;
mod replicas;
mod scrub;
mod search;
mod serializable;
mod transactions;
