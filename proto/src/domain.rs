//! Custom domains, which the operator points at a namespace's site.
//!
//! A domain is stored as a setting of its namespace, named `domain.HOST` and without a value, so it is deleted, backed
//! up and restored with the namespace.

use derive_more::Display;

use crate::limits::DOMAIN_MAX_CHARS;
use crate::{ApiError, SecretName};

/// The prefix of these settings' names.
const SETTING_PREFIX: &str = "domain.";
/// The maximum length of a DNS label.
const LABEL_MAX_CHARS: usize = 63;

/// A host name in lower case, such as `shop.example`.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
#[display("{}", self.as_str())]
pub struct Domain(SecretName);

impl Domain {
    pub fn parse(text: &str) -> Result<Self, ApiError> {
        let host = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        let is_label = |label: &str| {
            (1..=LABEL_MAX_CHARS).contains(&label.len())
                && label.trim_matches('-') == label
                && label
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b == b'-')
        };
        // A numeric last label would make it an IP address.
        let last = host.rsplit_once('.').map(|(_, last)| last);
        let is_name = last.is_some_and(|last| !last.bytes().all(|b| b.is_ascii_digit()));
        let valid = is_name && host.len() <= DOMAIN_MAX_CHARS && host.split('.').all(is_label);
        match SecretName::parse(&format!("{SETTING_PREFIX}{host}")) {
            Ok(setting) if valid => Ok(Self(setting)),
            _ => Err(ApiError::validation(format!(
                "{:?} is not a valid domain: use a host name like shop.example, without scheme, port or `*`, \
                 in ASCII (xn--…), with at most {DOMAIN_MAX_CHARS} characters",
                text.chars().take(DOMAIN_MAX_CHARS).collect::<String>()
            ))),
        }
    }

    /// The domain that a setting represents, if any.
    pub fn from_setting(name: &SecretName) -> Option<Self> {
        let is_domain = name.as_str().starts_with(SETTING_PREFIX);
        is_domain.then(|| Self(name.clone()))
    }

    /// The name of its setting.
    pub fn setting(&self) -> &SecretName {
        &self.0
    }

    pub fn as_str(&self) -> &str {
        self.0
            .as_str()
            .strip_prefix(SETTING_PREFIX)
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_host_names_are_accepted() {
        assert_eq!(
            Domain::parse("Shop.Example.").unwrap().as_str(),
            "shop.example"
        );
        let long = "a.".repeat(DOMAIN_MAX_CHARS / 2) + "a";
        for wrong in [
            "",
            "shop",
            "a..b",
            "-a.b",
            "*.a.b",
            "a.b:80",
            "http://a.b",
            "10.0.0.1",
            "ä.b",
            "a_b.c",
            &long,
        ] {
            assert!(Domain::parse(wrong).is_err(), "{wrong}");
        }
        assert!(Domain::parse(&long[2..]).is_ok());
    }

    proptest::proptest! {
        #[test]
        fn a_domain_is_read_back_from_its_setting(text in "[a-cA1.é-]{0,12}") {
            if let Ok(domain) = Domain::parse(&text) {
                assert_eq!(Domain::parse(domain.as_str()).as_ref(), Ok(&domain));
                assert_eq!(Domain::from_setting(domain.setting()), Some(domain));
            }
        }
    }
}
