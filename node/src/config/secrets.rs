//! The secrets a node needs, from the environment or from files.

use std::fmt;
use std::io::Read;
use std::path::Path;

use zeroize::Zeroizing;

use super::ConfigError;
use super::layers::Layers;

pub const MASTER_KEY: &str = "ORAMA_MASTER_KEY";
pub const ADMIN_TOKEN: &str = "ORAMA_ADMIN_TOKEN";
pub const CLUSTER_SECRET: &str = "ORAMA_CLUSTER_SECRET";

/// The largest file that may hold a secret.
const FILE_MAX_BYTES: u64 = 64 * 1024;
/// The shortest administrative token in characters.
const ADMIN_TOKEN_MIN: usize = 16;
/// The maximum number of admin tokens. Rotation needs two at once.
const ADMIN_TOKENS_MAX: usize = 4;

/// The text of a secret. It is zeroized when dropped, and never shown.
#[derive(Clone)]
pub struct Secret(Zeroizing<String>);

impl Secret {
    pub fn new(text: Zeroizing<String>) -> Self {
        Self(text)
    }
    pub fn expose(&self) -> &Zeroizing<String> {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

/// Reads a secret from a file, without the line end that editors add.
///
/// # Errors
/// When it cannot be read, is too large, not text or empty.
pub fn read_secret_file(file: &Path) -> Result<Secret, String> {
    let reader = std::fs::File::open(file).map_err(|e| e.to_string())?;
    // Allocated at full size, because reallocating would leave copies of the secret in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(FILE_MAX_BYTES as usize + 1));
    reader
        .take(FILE_MAX_BYTES + 1)
        .read_to_end(&mut bytes)
        .map_err(|e| e.to_string())?;
    if bytes.len() as u64 > FILE_MAX_BYTES {
        return Err(format!("it is longer than {FILE_MAX_BYTES} bytes"));
    }
    let text = orama_proto::text::decode(&bytes).map_err(|e| e.to_string())?;
    let text = Zeroizing::new(text.into_owned());
    let trimmed = Zeroizing::new(text.trim().to_owned());
    if trimmed.is_empty() {
        return Err("it is empty".into());
    }
    Ok(Secret::new(trimmed))
}

/// Checks that each of the operator's tokens is long enough and can be used in an HTTP header. Several are separated
/// by spaces or lines.
///
/// # Errors
/// The broken rule, without the token.
pub fn check_admin_tokens(tokens: &Secret) -> Result<(), &'static str> {
    let each_token = || tokens.expose().split_whitespace();
    if each_token().count() > ADMIN_TOKENS_MAX {
        return Err("it may hold at most 4 tokens");
    }
    if each_token().any(|token| !(ADMIN_TOKEN_MIN..=4096).contains(&token.len())) {
        return Err("each token must have 16 to 4096 characters");
    }
    if !each_token().all(|token| token.bytes().all(|b| b.is_ascii_graphic())) {
        return Err("it must hold only visible ASCII characters, and spaces between two tokens");
    }
    Ok(())
}

/// Finds a secret: in its variable, or in the file that a flag, a variable or the configuration file names.
pub(super) fn find(
    layers: &Layers<'_>,
    environment: super::Environment<'_>,
    variable: &'static str,
    file_setting: &str,
) -> Result<Option<Secret>, ConfigError> {
    let from_variable = environment(variable)
        .map(Zeroizing::new)
        .map(|text| Zeroizing::new(text.trim().to_owned()))
        .filter(|text| !text.is_empty());
    let file = layers.find(file_setting);
    match (from_variable, file) {
        (Some(_), Some(_)) => Err(ConfigError::SecretTwice { variable }),
        (Some(text), None) => Ok(Some(Secret::new(text))),
        (None, None) => Ok(None),
        (None, Some(found)) => {
            read_secret_file(Path::new(&found.text))
                .map(Some)
                .map_err(|problem| ConfigError::SecretFile {
                    origin: found.origin,
                    file: found.text,
                    problem,
                })
        }
    }
}
