//! Detects platform credentials in headers that would otherwise be passed to the function.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use orama_proto::limits::CREDENTIAL_MAX_BYTES;
use serde::Deserialize;
use zeroize::Zeroizing;

use super::{Identity, api_key, jwt, operator_token};

impl Identity {
    /// Whether a function must not see this value of `Authorization` or `X-API-Key`. API keys and tokens are
    /// recognized by their form, so they are withheld even if they have expired or belong to another cluster.
    pub(crate) fn is_in_header(&self, value: &str) -> bool {
        if value.len() > CREDENTIAL_MAX_BYTES {
            return true;
        }
        let value = value.trim();
        let (scheme, rest) = value.split_once([' ', '\t']).unwrap_or(("", value));
        let rest = rest.trim();
        if has_key_or_token(value) || self.is_admin_token(rest) {
            return true;
        }
        let decoded = scheme
            .eq_ignore_ascii_case("basic")
            .then(|| STANDARD_NO_PAD.decode(rest.trim_end_matches('=')));
        let Some(Ok(decoded)) = decoded else {
            return false;
        };
        let decoded = Zeroizing::new(decoded);
        let pair = Zeroizing::new(String::from_utf8_lossy(&decoded).into_owned());
        // A token may be the user or the password, and may have colons itself.
        let splits = [pair.split_once(':'), pair.rsplit_once(':')];
        let parts = splits.into_iter().flatten().flat_map(<[&str; 2]>::from);
        has_key_or_token(&pair)
            || parts
                .chain([pair.as_str()])
                .any(|part| self.is_admin_token(part.trim()))
    }
}

fn has_key_or_token(text: &str) -> bool {
    let is_token_char = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let mut claims = text
        .split(|c| !is_token_char(c))
        .flat_map(|word| word.split('.').skip(1));
    api_key::occurs_in(text) || operator_token::occurs_in(text) || claims.any(names_our_issuer)
}

fn names_our_issuer(claims: &str) -> bool {
    #[derive(Deserialize)]
    struct IssuerClaim {
        iss: String,
    }
    let json = URL_SAFE_NO_PAD.decode(claims).unwrap_or_default();
    serde_json::from_slice::<IssuerClaim>(&json).is_ok_and(|parsed| parsed.iss == jwt::ISSUER)
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;
    use orama_proto::Namespace;
    use proptest::prelude::*;

    use super::super::{PlatformKeys, new_key};
    use super::*;

    const ADMIN: [&str; 2] = ["operator-token-0123456789", "with:colon=0123456789"];

    fn identity() -> Identity {
        Identity::new(&PlatformKeys::generate(), &ADMIN.join(" ")).unwrap()
    }

    fn token(issuer: &str) -> String {
        let claims = URL_SAFE_NO_PAD.encode(format!(r#"{{"sub":"a","iss":"{issuer}"}}"#));
        format!("eyJhbGciOiJFZERTQSJ9.{claims}.c2ln")
    }

    fn headers_with(secret: &str) -> Vec<String> {
        let pairs = [format!("{secret}:"), format!("me:{secret}"), secret.into()];
        let basic = pairs.map(|pair| format!("basic {}", STANDARD.encode(pair)));
        let plain = ["", "Bearer ", "token  "].map(|scheme| format!("{scheme}{secret}"));
        [basic, plain].concat()
    }

    #[test]
    fn platform_credentials_are_found_in_every_scheme_and_others_are_not() {
        let identity = identity();
        let key = new_key(&Namespace::parse("shop").unwrap());
        let escaped = key.replace(':', "%3A");
        let jwt = token(jwt::ISSUER);
        let operator = operator_token::new_token();
        let platform_credentials: [&str; 6] = [&key, &escaped, &jwt, &operator, ADMIN[0], ADMIN[1]];
        for header in platform_credentials.into_iter().flat_map(headers_with) {
            assert!(identity.is_in_header(&header), "{header}");
        }
        let foreign_credentials = [
            &*token("https://a.example"),
            "ak_live_1",
            "a.b.c",
            "operator-token",
        ];
        for header in foreign_credentials.into_iter().flat_map(headers_with) {
            assert!(!identity.is_in_header(&header), "{header}");
        }
    }

    proptest! {
        #[test]
        fn a_key_or_token_is_found_in_any_surroundings(before in ".{0,20}", after in ".{0,20}") {
            let key = new_key(&Namespace::parse("shop").unwrap());
            for secret in [key.as_str(), &token(jwt::ISSUER)] {
                let header = format!("{before}{secret}{after}");
                prop_assert!(has_key_or_token(&header));
            }
        }
    }
}
