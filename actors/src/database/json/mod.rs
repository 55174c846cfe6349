//! Arguments and results of SQL as JSON, the same for host functions and HTTP.
//!
//! Errors name a wrong value by its path (`ops[2].args[0]`) and never show it.

mod envelope;
mod fields;
mod request;
#[cfg(test)]
mod tests;
mod value;

pub(crate) use envelope::{
    array_read_envelope, array_write_envelope, cut, interactive_envelope, published_envelope,
    single_result,
};
pub use envelope::{batch_envelope, execute_envelope, query_envelope, transaction_envelope};
pub use fields::{Fields, UnknownFields};
pub(super) use request::parse_statements;
pub use request::{BatchRequest, InteractiveRequest, TransactionRequest, read_options};
pub use value::{abbreviate, argument, parse_args, quote_for_error};
