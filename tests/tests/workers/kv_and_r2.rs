//! The KV and R2 bindings and their commands.
