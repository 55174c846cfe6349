//! Secrets: master keys, a data key for each namespace, encrypted values. See `OVERVIEW.md`.

mod actor;
mod data_keys;
mod envelope;
#[cfg(test)]
mod golden_tests;
mod handle;
mod master;
pub(crate) mod random;

pub use master::MasterKeys;

pub(crate) use data_keys::DataKeys;
pub(crate) use envelope::{Purpose, unwrap_bytes, wrap, wrapped_by};
pub(crate) use handle::{VaultOptions, Vaults};
pub(crate) use master::{KEY_BYTES, hex};

/// Why the vault failed. No text of it ever contains a key or a value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    /// The text of the master keys is wrong. The error never contains a key.
    #[error("ORAMA_MASTER_KEY: {0}")]
    MasterKeyFormat(String),
    /// No configured master key decrypts a wrapped key.
    #[error(
        "{what} is sealed with a master key that was called {key_id:?}, and no given key opens it: add that key to ORAMA_MASTER_KEY, by any name. If it is there, the data is damaged"
    )]
    MasterKey { what: String, key_id: String },
    /// A value cannot be decrypted with its data key.
    #[error("{0} cannot be opened: the data is damaged")]
    Damaged(String),
    /// The vault does not respond or cannot encrypt. Another try may succeed.
    #[error("{0}")]
    Unavailable(String),
}
