//! The settings of a node: flag, then environment, then `--config FILE`, then default. All of them are checked
//! here before anything starts, and every error names the setting and where its value came from.

mod cluster;
mod console;
mod layers;
mod memory;
mod outbound;
mod resources;
mod secrets;
mod settings;
#[cfg(test)]
mod tests;
mod unknown;

pub use layers::Environment;
pub use orama_proto::node_settings::{LogFormat, Mode};
#[cfg(test)]
pub use secrets::check_admin_tokens;
pub use secrets::{ADMIN_TOKEN, CLUSTER_SECRET, MASTER_KEY, Secret, read_secret_file};
pub use settings::{Config, data_dir};
pub use unknown::unknown_variables;

/// A setting cannot be used. The text is for the operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The value is not valid.
    #[error("{origin}: {problem}")]
    Value {
        /// The flag, the variable or the key of the file.
        origin: String,
        /// The rule, and the value.
        problem: String,
    },
    /// The file cannot be read, or has no settings in it.
    #[error("config file {file}: {problem}")]
    File { file: String, problem: String },
    /// The file has a key that does not exist.
    #[error("config file {file}: unknown key '{key}'{}", suggestion.as_ref().map(|s| format!(", did you mean '{s}'?")).unwrap_or_default())]
    UnknownKey {
        file: String,
        key: String,
        /// The known key that is most similar.
        suggestion: Option<String>,
    },
    /// A required secret is missing.
    #[error("{variable} is not set: give it, or {variable}_FILE; `{recipe}` generates one")]
    SecretMissing {
        variable: &'static str,
        /// A command that generates one.
        recipe: &'static str,
    },
    /// The setting needs a cluster secret.
    #[error(
        "{origin}: needs {CLUSTER_SECRET} (or {CLUSTER_SECRET}_FILE), the same on every node; `openssl rand -hex 32` generates one"
    )]
    NeedsClusterSecret {
        /// The flag, the variable or the key of the file.
        origin: String,
    },
    /// The same secret was given in two ways.
    #[error("{variable} and {variable}_FILE are both set: give one of them")]
    SecretTwice { variable: &'static str },
    /// The file of a secret cannot be read.
    #[error("{origin}: {file}: {problem}")]
    SecretFile {
        /// The setting that names the file.
        origin: String,
        file: String,
        problem: String,
    },
}
