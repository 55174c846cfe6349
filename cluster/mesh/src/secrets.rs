//! The secrets that admit a node to the mesh.

use std::sync::Arc;

use zeroize::Zeroizing;

/// The minimum length of a secret.
const SECRET_MIN_BYTES: usize = 16;
/// The number of secrets that may be valid at once.
pub(super) const SECRETS_MAX: usize = 2;

/// The secrets that admit a node: one, or two while it is rotated. `Debug` never shows them.
#[derive(Clone)]
pub struct ClusterSecrets(Arc<[Zeroizing<Vec<u8>>]>);

impl ClusterSecrets {
    /// Parses one secret, or two separated by a comma. Each is trimmed, and must have at least 16 bytes.
    ///
    /// # Errors
    /// The message is meant for the operator and never contains the secret.
    pub fn parse(text: &str) -> Result<Self, String> {
        let parts: Vec<&str> = text.split(',').map(str::trim).collect();
        if parts.len() > SECRETS_MAX {
            return Err(format!(
                "the cluster secret has {} comma-separated values; at most {SECRETS_MAX} are allowed",
                parts.len()
            ));
        }
        for (i, part) in parts.iter().enumerate() {
            if part.is_empty() {
                return Err(if parts.len() == 1 {
                    "the cluster secret is empty".to_owned()
                } else {
                    format!("value {} of the cluster secret is empty", i + 1)
                });
            }
            if part.len() < SECRET_MIN_BYTES {
                return Err(format!(
                    "value {} of the cluster secret has {} bytes; it needs at least {SECRET_MIN_BYTES}",
                    i + 1,
                    part.len()
                ));
            }
        }
        let secret = |part: &str| Zeroizing::new(part.as_bytes().to_vec());
        Ok(Self(parts.into_iter().map(secret).collect()))
    }

    /// The secrets, in order of preference.
    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|secret| secret.as_slice())
    }
}

impl std::fmt::Debug for ClusterSecrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ClusterSecrets({})", self.0.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_or_two_secrets_are_accepted() {
        let one = ClusterSecrets::parse("0123456789abcdef\n").unwrap();
        assert_eq!(one.iter().collect::<Vec<_>>(), [b"0123456789abcdef"]);
        let two = ClusterSecrets::parse("0123456789abcdef, fedcba9876543210").unwrap();
        assert_eq!(two.iter().count(), 2);
        assert_eq!(format!("{two:?}"), "ClusterSecrets(2)");
    }

    #[test]
    fn invalid_secrets_are_rejected_without_being_echoed() {
        for bad in [
            "",
            " ",
            "tooshort-secret",
            "0123456789abcdef,",
            ",0123456789abcdef",
            "0123456789abcdef,tooshort-secret",
            "0123456789abcdef,0123456789abcdef,0123456789abcdef",
        ] {
            let error = ClusterSecrets::parse(bad).unwrap_err();
            assert!(!error.contains("0123456789abcdef"), "{error}");
            assert!(!error.contains("tooshort-secret"), "{error}");
        }
    }
}
