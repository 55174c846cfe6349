//! JWTs of OIDC providers, and their public keys (RFC 7515, 7517 and 7519).
//!
//! `jwt.rs` verifies the signature. The key determines the algorithm, and the token's `alg` must match it. Claims are
//! checked here, because `jsonwebtoken::decode` cannot normalize issuer URLs or take the time as an argument.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, DecodingKey};
use orama_proto::api::WhoAmI;
use orama_proto::api::auth::Issuer;
use orama_proto::{ApiError, ErrorCode};
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::jwt::{ISSUER, LEEWAY_SECS, install_provider};
use super::{CREDENTIAL_MAX_BYTES, Rejection};

const RSA_ALGORITHMS: [Algorithm; 6] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];
const CURVE_ALGORITHMS: [Algorithm; 3] = [Algorithm::ES256, Algorithm::ES384, Algorithm::EdDSA];
/// The maximum number of keys that are cached per issuer.
const KEYS_MAX: usize = 32;
/// The maximum length of an encoded number in a key.
const NUMBER_MAX_BYTES: usize = 8 * 1024;
/// The claims that an error shows, so that a namespace's owner can see what to configure.
const CLAIMS_IN_ERRORS: [&str; 4] = ["iss", "aud", "azp", "client_id"];
/// The claims about the token itself, which functions do not get.
const REGISTERED_CLAIMS: [&str; 7] = ["iss", "sub", "aud", "exp", "nbf", "iat", "jti"];
/// Google's `iss` claim may omit the scheme.
const GOOGLE: &str = "https://accounts.google.com";

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OidcRejection {
    #[error("tokens of OIDC providers must be signed with RSA, ES256, ES384 or EdDSA")]
    Algorithm,
    #[error("the token's issuer has no key with its `kid` and `alg`")]
    UnknownKey,
    #[error("the token's signature is wrong")]
    Signature,
    #[error("the token's audience is not the one configured for the namespace")]
    Audience,
    #[error("the token lacks `sub` or `exp`")]
    Incomplete,
    #[error("the token's `nbf` is not a number")]
    NotBefore,
    #[error("the token is not valid yet")]
    NotYetValid,
    #[error("{}", Rejection::Expired)]
    Expired,
}

impl From<OidcRejection> for ApiError {
    fn from(rejection: OidcRejection) -> Self {
        Self {
            credential_expired: rejection == OidcRejection::Expired,
            ..Self::new(ErrorCode::Unauthorized, rejection.to_string())
        }
    }
}

/// The subject and the claims that functions see.
type EndUser = (String, BTreeMap<String, String>);

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    /// Critical extensions. None are supported, so a token that has any is rejected.
    crit: Option<Value>,
}

/// An unverified token whose issuer is not this cluster.
pub(crate) struct OidcToken<'a> {
    header: Header,
    claims: Map<String, Value>,
    /// Header and claims as they were signed.
    signed: &'a str,
    signature: &'a str,
}

impl<'a> OidcToken<'a> {
    /// `None` for the cluster's own tokens, and for text that is not a JWT.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        fn json<T: DeserializeOwned>(part: &str) -> Option<T> {
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
        }
        let (signed, signature) = text
            .rsplit_once('.')
            .filter(|_| text.len() <= CREDENTIAL_MAX_BYTES)?;
        let (header, claims) = signed.split_once('.')?;
        let token = Self {
            header: json(header)?,
            claims: json(claims)?,
            signed,
            signature: URL_SAFE_NO_PAD
                .decode(signature)
                .ok()
                .and(Some(signature))?,
        };
        (token.text("iss")? != ISSUER).then_some(token)
    }

    fn text(&self, claim: &str) -> Option<&str> {
        self.claims.get(claim)?.as_str()
    }

    /// A time in Unix seconds, which may have a fraction.
    fn time(&self, claim: &str) -> Option<u64> {
        Some(self.claims.get(claim)?.as_f64()? as u64)
    }

    /// Whether the token names this issuer. A trailing slash in the URL is ignored.
    pub(crate) fn is_from(&self, issuer: &Issuer) -> bool {
        let claimed_url = self.text("iss").unwrap_or_default().trim_end_matches('/');
        let configured_url = issuer.issuer.trim_end_matches('/');
        claimed_url == configured_url
            || (configured_url == GOOGLE && GOOGLE.strip_prefix("https://") == Some(claimed_url))
    }

    pub(crate) fn is_for(&self, issuer: &Issuer) -> bool {
        match self.claims.get(issuer.audience_claim()) {
            Some(Value::Array(audiences)) => audiences
                .iter()
                .any(|audience| *audience == issuer.audience),
            audience => audience.is_some_and(|audience| *audience == issuer.audience),
        }
    }

    /// The issuer and audience, as in `iss "https://a.example", aud "shop"`. Long values are truncated.
    pub(crate) fn parties(&self) -> String {
        let shown = CLAIMS_IN_ERRORS.iter().filter_map(|name| {
            let value = self.claims.get(*name)?.to_string();
            Some(format!("{name} {value:.256}"))
        });
        shown.collect::<Vec<_>>().join(", ")
    }

    fn algorithm(&self) -> Result<Algorithm, OidcRejection> {
        let alg = self.header.alg.parse::<Algorithm>().ok();
        alg.filter(|alg| RSA_ALGORITHMS.contains(alg) || CURVE_ALGORITHMS.contains(alg))
            .filter(|_| self.header.crit.is_none())
            .ok_or(OidcRejection::Algorithm)
    }

    /// The key that must have signed the token. If the provider has one key for the algorithm, the token or the key
    /// may lack a `kid`.
    pub(crate) fn key<'k>(&self, keys: &'k [IssuerKey]) -> Result<&'k IssuerKey, OidcRejection> {
        let kid = &self.header.kid;
        let alg = self.algorithm()?;
        let mut usable = keys.iter().filter(|key| key.algorithms.contains(&alg));
        let is_single = usable.clone().count() == 1;
        let key =
            usable.find(|key| key.id == *kid || (is_single && (kid.is_none() || key.id.is_none())));
        key.ok_or(OidcRejection::UnknownKey)
    }

    /// Verifies everything except the issuer's name.
    pub(crate) fn verify(
        &self,
        issuer: &Issuer,
        keys: &[IssuerKey],
        now: u64,
    ) -> Result<EndUser, OidcRejection> {
        let IssuerKey { key, .. } = self.key(keys)?;
        let alg = self.algorithm()?;
        install_provider();
        let signed = self.signed.as_bytes();
        if !jsonwebtoken::crypto::verify(self.signature, signed, key, alg).unwrap_or(false) {
            return Err(OidcRejection::Signature);
        }
        let subject = self.text("sub").filter(|subject| !subject.is_empty());
        let (subject, expires_at) = subject
            .zip(self.time("exp"))
            .ok_or(OidcRejection::Incomplete)?;
        if !self.is_for(issuer) {
            return Err(OidcRejection::Audience);
        }
        if expires_at.saturating_add(LEEWAY_SECS) < now {
            return Err(OidcRejection::Expired);
        }
        let not_before = match self.claims.get("nbf") {
            None | Some(Value::Null) => 0,
            Some(_) => self.time("nbf").ok_or(OidcRejection::NotBefore)?,
        };
        if not_before > now + LEEWAY_SECS {
            return Err(OidcRejection::NotYetValid);
        }
        let custom = self
            .claims
            .iter()
            .filter(|(name, _)| !REGISTERED_CLAIMS.contains(&name.as_str()));
        let claims = custom.map(|(name, value)| {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            (name.clone(), text)
        });
        // Colons are escaped, because they separate the segments of topics.
        let subject = subject.replace('%', "%25").replace(':', "%3A");
        Ok((format!("{}|{subject}", issuer.name), claims.collect()))
    }

    /// The token's standard claims. The subject is left out, since it depends on the namespace.
    pub(crate) fn describe(&self) -> WhoAmI {
        WhoAmI {
            authenticated: true,
            method: "jwt".to_owned(),
            issuer: self.text("iss").map(str::to_owned),
            audience: self.text("aud").map(str::to_owned),
            issued_at: self.time("iat"),
            not_before: self.time("nbf"),
            expires_at: self.time("exp"),
            ..WhoAmI::default()
        }
    }
}

/// A public key of an issuer.
pub(crate) struct IssuerKey {
    id: Option<String>,
    /// Only an RSA key that names no `alg` has more than one.
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
    /// A hash of the JWK. A provider can publish another key under the same `kid`.
    pub(crate) fingerprint: Vec<u8>,
}

impl IssuerKey {
    /// The keys of a JWK set that can verify tokens here. Others, such as those for encryption, are left out.
    pub(crate) fn read_set(set: &Value) -> Vec<Self> {
        let keys = set["keys"].as_array().into_iter().flatten();
        keys.filter_map(Self::read).take(KEYS_MAX).collect()
    }

    fn read(key: &Value) -> Option<Self> {
        let bytes = |name: &str| {
            let text = key[name]
                .as_str()
                .filter(|text| text.len() <= NUMBER_MAX_BYTES)?;
            URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
        };
        // Some providers pad numbers with leading zeros, which ring rejects.
        let number = |name| -> Option<Vec<u8>> {
            Some(bytes(name)?.into_iter().skip_while(|b| *b == 0).collect())
        };
        let point = || {
            Some(DecodingKey::from_ec_der(
                &[vec![4], bytes("x")?, bytes("y")?].concat(),
            ))
        };
        let (mut algorithms, public) = match (key["kty"].as_str()?, key["crv"].as_str()) {
            ("RSA", _) => {
                let public = DecodingKey::from_rsa_raw_components(&number("n")?, &number("e")?);
                (RSA_ALGORITHMS.to_vec(), public)
            }
            ("EC", Some("P-256")) => (vec![Algorithm::ES256], point()?),
            ("EC", Some("P-384")) => (vec![Algorithm::ES384], point()?),
            ("OKP", Some("Ed25519")) => (
                vec![Algorithm::EdDSA],
                DecodingKey::from_ed_der(&bytes("x")?),
            ),
            _ => return None,
        };
        let is_for_signing = key["use"].as_str().is_none_or(|given| given == "sig");
        if let Some(given) = key["alg"].as_str() {
            algorithms.retain(|alg| given.parse().ok() == Some(*alg));
        }
        (is_for_signing && !algorithms.is_empty()).then(|| Self {
            id: key["kid"].as_str().map(str::to_owned),
            algorithms,
            key: public,
            fingerprint: digest(&SHA256, key.to_string().as_bytes()).as_ref().into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A key set with a token for each of its keys, made by the crypto module of Node.js.
    const SAMPLES: &str = include_str!("oidc_token_samples.json");
    /// A time at which those tokens are valid.
    const NOW: u64 = 1_800_000_000;

    fn verify(token: &str, now: u64) -> Option<Result<EndUser, OidcRejection>> {
        let issuer = Issuer {
            name: "google".into(),
            issuer: "https://accounts.google.com/".into(),
            audience: "shop".into(),
            audience_claim: None,
            jwks_uri: None,
        };
        let keys = IssuerKey::read_set(&serde_json::from_str(SAMPLES).unwrap());
        let token = OidcToken::parse(token).filter(|token| token.is_from(&issuer))?;
        Some(token.verify(&issuer, &keys, now))
    }

    fn tokens() -> Vec<String> {
        let samples: Value = serde_json::from_str(SAMPLES).unwrap();
        serde_json::from_value(samples["tokens"].clone()).unwrap()
    }

    #[test]
    fn tokens_signed_by_node_js_verify_with_each_type_of_key() {
        assert_eq!(tokens().len(), 3);
        for token in tokens() {
            let (subject, claims) = verify(&token, NOW).unwrap().unwrap();
            assert_eq!(subject, "google|f%3A7");
            let claims: Vec<_> = claims
                .iter()
                .map(|(name, value)| format!("{name}={value}"))
                .collect();
            assert_eq!(claims, ["email=ada@shop.example", "roles=[\"editor\"]"]);
            assert_eq!(
                verify(&token, NOW + 7200),
                Some(Err(OidcRejection::Expired))
            );
            assert_eq!(
                verify(&token, NOW - 7200),
                Some(Err(OidcRejection::NotYetValid))
            );
        }
    }

    #[test]
    fn a_key_that_names_its_algorithm_serves_no_other() {
        let read = |alg| {
            IssuerKey::read(
                &serde_json::json!({"kty": "RSA", "n": "AQAB", "e": "AQAB", "alg": alg}),
            )
        };
        assert_eq!(read("PS384").unwrap().algorithms, [Algorithm::PS384]);
        assert!(read("HS256").or(read("ES384")).is_none());
    }

    #[test]
    fn a_missing_kid_selects_a_key_only_if_there_is_no_other() {
        let selects = |kid: Option<&str>, ids: &[Option<&str>]| {
            let jwk =
                |id| serde_json::json!({"kty": "OKP", "crv": "Ed25519", "x": "AAAA", "kid": id});
            let keys: Vec<_> = ids
                .iter()
                .filter_map(|id| IssuerKey::read(&jwk(id)))
                .collect();
            let token = OidcToken {
                header: Header {
                    alg: "EdDSA".into(),
                    kid: kid.map(str::to_owned),
                    crit: None,
                },
                claims: Map::new(),
                signed: "",
                signature: "",
            };
            token.key(&keys).is_ok()
        };
        assert!(selects(None, &[Some("a")]) && selects(Some("a"), &[None]));
        assert!(!selects(None, &[Some("a"), Some("b")]) && !selects(Some("b"), &[Some("a")]));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn tampered_token_is_rejected(token in prop::sample::select(tokens()), position: prop::sample::Index, replacement in "[A-Z.]{1,2}") {
            let mut changed = token.clone();
            let position = position.index(token.len());
            changed.replace_range(position..=position, &replacement);
            prop_assert!(changed == token || !matches!(verify(&changed, NOW), Some(Ok(_))));
        }
    }
}
