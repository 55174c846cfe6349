//! The cluster's own JWTs for end users (EdDSA only), and the signature verifier for all JWTs.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::crypto::{CryptoProvider, JwtSigner, JwtVerifier, KeyUtils};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::signature::{Error as SignatureError, Signer, Verifier};
use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, EncodingKey, Header, Validation,
};
use orama_proto::{ApiError, ErrorCode, KeyLimits, Namespace, Timestamp};
use ring::signature::{
    self as algorithms, ED25519, Ed25519KeyPair, KeyPair, RsaParameters, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::IdentityError;
use super::Rejection;
use crate::metadata::Provenance;
use crate::secrets::vault::hex;

pub(super) const ISSUER: &str = "orama-gateway";
const AUDIENCE: &str = "gateway";
/// The audience of tokens that stand for a limited API key.
const LIMITED_AUDIENCE: &str = "gateway/limited";
/// Seconds by which the clocks of two nodes may differ.
pub(super) const LEEWAY_SECS: u64 = 60;
/// The length of a key id, which is a prefix of the public key's hash.
pub(super) const KEY_ID_BYTES: usize = 8;
/// Longest subject in characters.
const SUBJECT_MAX_CHARS: usize = 256;
/// The maximum number of custom claims in a token.
const CUSTOM_MAX: usize = 16;
/// The maximum total size of the names and values of a token's custom claims.
const CUSTOM_MAX_BYTES: usize = 4_096;
/// The longest time for which a token can be valid.
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The claims of a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claims {
    pub(super) iss: String,
    pub(super) sub: String,
    pub(super) aud: String,
    pub(super) iat: u64,
    pub(super) nbf: u64,
    pub(super) exp: u64,
    pub(super) namespace: String,
    pub(super) jti: String,
    #[serde(default)]
    pub(super) custom: BTreeMap<String, String>,
    /// Releases before 0.2.3 leave it out.
    #[serde(rename = "ground", default, skip_serializing_if = "Option::is_none")]
    pub(super) binding: Option<TokenBinding>,
}

/// Binds a token to its namespace and API key. The token is invalid once either is deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TokenBinding {
    /// The namespace's creation time, since a later namespace may reuse the name.
    pub(crate) born: Timestamp,
    /// The API key that the token was made for, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key_id: Option<String>,
    /// Releases before 0.3.1 left it out.
    #[serde(rename = "from", default, skip_serializing_if = "Provenance::is_empty")]
    pub(crate) provenance: Provenance,
}

impl TokenBinding {
    /// The limits that the token has from its API key.
    pub(super) fn key_limits(&self) -> KeyLimits {
        KeyLimits::from_id(self.key_id.as_deref().unwrap_or_default())
    }
}

/// Signs and verifies tokens with one key.
pub(super) struct Tokens {
    signing: EncodingKey,
    verifying: DecodingKey,
    validation: Validation,
    public: Vec<u8>,
    pub(super) kid: String,
}

impl Tokens {
    /// Takes the 32-byte seed of the signing key.
    ///
    /// # Errors
    /// If the seed is not a valid key.
    pub(super) fn new(seed: &[u8]) -> Result<Self, IdentityError> {
        install_provider();
        let pair =
            Ed25519KeyPair::from_seed_unchecked(seed).map_err(|_| IdentityError::SigningKey)?;
        let public = pair.public_key().as_ref().to_vec();
        let digest = ring::digest::digest(&ring::digest::SHA256, &public);
        // The provider also verifies RS256 and ES256. This restricts the cluster's own tokens to EdDSA.
        let mut validation = Validation::new(Algorithm::EdDSA);
        // The library would read the machine's clock instead of the node's.
        validation.validate_exp = false;
        validation.set_audience(&[AUDIENCE, LIMITED_AUDIENCE]);
        validation.set_issuer(&[ISSUER]);
        validation.set_required_spec_claims(&["exp", "nbf", "aud", "iss", "sub"]);
        Ok(Self {
            signing: EncodingKey::from_ed_der(seed),
            verifying: DecodingKey::from_ed_der(&public),
            validation,
            kid: hex(&digest.as_ref()[..KEY_ID_BYTES]),
            public,
        })
    }

    pub(super) fn mint(
        &self,
        namespace: &Namespace,
        binding: TokenBinding,
        subject: &str,
        custom: BTreeMap<String, String>,
        ttl: Duration,
    ) -> Result<Zeroizing<String>, ApiError> {
        check(subject, &custom, ttl)?;
        let now = Timestamp::now().secs();
        let audience = if binding.key_limits() == KeyLimits::NONE {
            AUDIENCE
        } else {
            LIMITED_AUDIENCE
        };
        self.sign(&Claims {
            iss: ISSUER.to_owned(),
            sub: subject.to_owned(),
            aud: audience.to_owned(),
            iat: now,
            nbf: now,
            exp: now.saturating_add(ttl.as_secs()),
            namespace: namespace.to_string(),
            jti: uuid::Uuid::new_v4().to_string(),
            custom,
            binding: Some(binding),
        })
    }

    fn sign(&self, claims: &Claims) -> Result<Zeroizing<String>, ApiError> {
        let mut header = Header::new(Algorithm::EdDSA);
        header.kid = Some(self.kid.clone());
        jsonwebtoken::encode(&header, claims, &self.signing)
            .map(Zeroizing::new)
            .map_err(|error| {
                tracing::error!(%error, "a token could not be signed");
                ApiError::new(ErrorCode::Internal, "the token could not be signed")
            })
    }

    /// The claims of a token, if this key signed it and it is valid now. Expiry is reported only for a token with a
    /// valid signature.
    pub(super) fn check(&self, token: &str) -> Result<Claims, Rejection> {
        let decoded = jsonwebtoken::decode::<Claims>(token, &self.verifying, &self.validation);
        let token = decoded.map_err(|_| Rejection::Invalid)?;
        let now = Timestamp::now().secs();
        if token.claims.exp.saturating_add(LEEWAY_SECS) < now {
            return Err(Rejection::Expired);
        }
        let is_valid = token.claims.nbf <= now.saturating_add(LEEWAY_SECS)
            && token.header.kid.as_deref() == Some(&*self.kid);
        is_valid.then_some(token.claims).ok_or(Rejection::Invalid)
    }

    pub(super) fn jwk(&self) -> serde_json::Value {
        serde_json::json!({
            "kty": "OKP",
            "crv": "Ed25519",
            "use": "sig",
            "alg": "EdDSA",
            "kid": self.kid,
            "x": URL_SAFE_NO_PAD.encode(&self.public),
        })
    }
}

fn check(subject: &str, custom: &BTreeMap<String, String>, ttl: Duration) -> Result<(), ApiError> {
    let chars = subject.chars().count();
    if !(1..=SUBJECT_MAX_CHARS).contains(&chars) {
        return Err(ApiError::validation(format!(
            "subject must have 1 to {SUBJECT_MAX_CHARS} characters (got {chars})"
        )));
    }
    // Such a subject would be taken for an API key and hidden from guests.
    if subject.starts_with("ak_") || subject.contains(':') {
        return Err(ApiError::validation(
            "subject must not look like an API key: it may not start with \"ak_\" nor contain ':'",
        ));
    }
    if custom.len() > CUSTOM_MAX {
        return Err(ApiError::validation(format!(
            "custom has {} claims, the limit is {CUSTOM_MAX}",
            custom.len()
        )));
    }
    let bytes: usize = custom.iter().map(|(k, v)| k.len() + v.len()).sum();
    if bytes > CUSTOM_MAX_BYTES {
        return Err(ApiError::validation(format!(
            "custom has {bytes} bytes, the limit is {CUSTOM_MAX_BYTES}"
        )));
    }
    if ttl < Duration::from_secs(1) || ttl > LIFETIME_MAX {
        return Err(ApiError::validation(format!(
            "expires_in must be between 1 and {} seconds (got {})",
            LIFETIME_MAX.as_secs(),
            ttl.as_secs()
        )));
    }
    Ok(())
}

/// Makes `jsonwebtoken` use ring, since its own back ends would add a second crypto library. Idempotent.
pub(super) fn install_provider() {
    static PROVIDER: CryptoProvider = CryptoProvider {
        signer_factory: signer,
        verifier_factory: |algorithm, key| Ok(Box::new(RingVerifier(*algorithm, key.clone()))),
        key_utils: KeyUtils::new_unimplemented(),
    };
    let _ = PROVIDER.install_default();
}

fn signer(
    algorithm: &Algorithm,
    key: &EncodingKey,
) -> jsonwebtoken::errors::Result<Box<dyn JwtSigner>> {
    if *algorithm != Algorithm::EdDSA {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    Ed25519KeyPair::from_seed_unchecked(key.as_bytes())
        .map(|pair| Box::new(EdSigner(pair)) as Box<dyn JwtSigner>)
        .map_err(|_| ErrorKind::InvalidKeyFormat.into())
}

struct EdSigner(Ed25519KeyPair);

impl Signer<Vec<u8>> for EdSigner {
    fn try_sign(&self, message: &[u8]) -> Result<Vec<u8>, SignatureError> {
        Ok(self.0.sign(message).as_ref().to_vec())
    }
}

impl JwtSigner for EdSigner {
    fn algorithm(&self) -> Algorithm {
        Algorithm::EdDSA
    }
}

fn rsa_parameters(algorithm: Algorithm) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        Algorithm::RS256 => &algorithms::RSA_PKCS1_2048_8192_SHA256,
        Algorithm::RS384 => &algorithms::RSA_PKCS1_2048_8192_SHA384,
        Algorithm::RS512 => &algorithms::RSA_PKCS1_2048_8192_SHA512,
        Algorithm::PS256 => &algorithms::RSA_PSS_2048_8192_SHA256,
        Algorithm::PS384 => &algorithms::RSA_PSS_2048_8192_SHA384,
        Algorithm::PS512 => &algorithms::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

/// Verifies signatures by public keys. HMAC fails, and so does a key of another family.
struct RingVerifier(Algorithm, DecodingKey);

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), SignatureError> {
        let verified = match (self.0, self.1.family(), self.1.kind()) {
            (algorithm, _, DecodingKeyKind::RsaModulusExponent { n, e }) => {
                let key = RsaPublicKeyComponents { n, e };
                let parameters = rsa_parameters(algorithm).ok_or_else(SignatureError::new)?;
                key.verify(parameters, message, signature)
            }
            (Algorithm::ES256, AlgorithmFamily::Ec, DecodingKeyKind::SecretOrDer(point)) => {
                UnparsedPublicKey::new(&algorithms::ECDSA_P256_SHA256_FIXED, point)
                    .verify(message, signature)
            }
            (Algorithm::ES384, AlgorithmFamily::Ec, DecodingKeyKind::SecretOrDer(point)) => {
                UnparsedPublicKey::new(&algorithms::ECDSA_P384_SHA384_FIXED, point)
                    .verify(message, signature)
            }
            (Algorithm::EdDSA, AlgorithmFamily::Ed, DecodingKeyKind::SecretOrDer(key)) => {
                UnparsedPublicKey::new(&ED25519, key).verify(message, signature)
            }
            _ => Err(ring::error::Unspecified),
        };
        verified.map_err(|_| SignatureError::new())
    }
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Tokens {
        fn verify(&self, token: &str) -> Option<Claims> {
            self.check(token).ok()
        }
    }

    fn tokens(seed: u8) -> Tokens {
        Tokens::new(&[seed; 32]).unwrap()
    }
    fn ns() -> Namespace {
        Namespace::parse("default").unwrap()
    }
    fn binding() -> TokenBinding {
        TokenBinding {
            born: Timestamp(1),
            key_id: None,
            provenance: Provenance::default(),
        }
    }
    fn claims() -> Claims {
        let now = Timestamp::now().secs();
        Claims {
            iss: ISSUER.into(),
            sub: "0xabc".into(),
            aud: AUDIENCE.into(),
            iat: now,
            nbf: now,
            exp: now + 900,
            namespace: "default".into(),
            jti: "j".into(),
            custom: BTreeMap::new(),
            binding: None,
        }
    }

    #[test]
    fn token_round_trips_with_its_claims() {
        let tokens = tokens(1);
        let custom = BTreeMap::from([("role".to_owned(), "admin".to_owned())]);
        let token = tokens
            .mint(
                &ns(),
                binding(),
                "0xabc",
                custom.clone(),
                Duration::from_secs(60),
            )
            .unwrap();
        let claims = tokens.verify(&token).unwrap();
        assert_eq!(
            (claims.sub.as_str(), claims.exp - claims.iat),
            ("0xabc", 60)
        );
        assert_eq!(claims.custom, custom);
        let header = jsonwebtoken::decode_header(&*token).unwrap();
        assert_eq!(header.kid.as_deref(), Some(&*tokens.kid));
        assert_eq!(tokens.kid.len(), 16);
        let jwk = tokens.jwk();
        assert_eq!(jwk["kid"], *tokens.kid);
        assert_eq!(jwk["x"].as_str().unwrap().len(), 43);
    }

    #[test]
    fn invalid_claims_are_rejected() {
        let tokens = tokens(1);
        let is_valid_after = |change: fn(&mut Claims)| {
            let mut claims = claims();
            change(&mut claims);
            tokens.verify(&tokens.sign(&claims).unwrap()).is_some()
        };
        assert!(is_valid_after(|_| ()));
        assert!(is_valid_after(|c| c.exp = c.iat - 30), "within the leeway");
        assert!(is_valid_after(|c| c.nbf = c.iat + 30), "within the leeway");
        assert!(!is_valid_after(|c| c.exp = c.iat - 90));
        assert!(!is_valid_after(|c| c.nbf = c.iat + 90));
        let old = Claims { exp: 1, ..claims() };
        let old = tokens.sign(&old).unwrap();
        assert_eq!(tokens.check(&old), Err(Rejection::Expired));
        let foreign = Tokens::new(&[2; 32]).unwrap().check(&old);
        assert_eq!(foreign, Err(Rejection::Invalid));
        assert!(!is_valid_after(|c| c.aud = "elsewhere".into()));
        assert!(!is_valid_after(|c| c.iss = "elsewhere".into()));
    }

    #[test]
    fn other_keys_algorithms_and_key_ids_are_rejected() {
        let cluster = tokens(1);
        let other_cluster = tokens(2);
        let token = cluster.sign(&claims()).unwrap();
        assert!(other_cluster.verify(&token).is_none());
        let body = URL_SAFE_NO_PAD.encode(serde_json::to_vec(&claims()).unwrap());
        let header = |json: String| URL_SAFE_NO_PAD.encode(json);
        let kid = &cluster.kid;
        for alg in ["none", "None", "HS256", "RS256"] {
            let head = header(format!(r#"{{"alg":"{alg}","typ":"JWT","kid":"{kid}"}}"#));
            for signature in ["", "AAAA"] {
                let forged = format!("{head}.{body}.{signature}");
                assert!(cluster.verify(&forged).is_none(), "{alg}");
            }
        }
        // HS256 keyed with the public key, which everyone knows.
        let head = header(format!(r#"{{"alg":"HS256","kid":"{kid}"}}"#));
        let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, &cluster.public);
        let mac = ring::hmac::sign(&key, format!("{head}.{body}").as_bytes());
        let mac = URL_SAFE_NO_PAD.encode(mac.as_ref());
        assert!(cluster.verify(&format!("{head}.{body}.{mac}")).is_none());
        // The signature is valid, but the key id is missing.
        let bare = Header::new(Algorithm::EdDSA);
        let token = jsonwebtoken::encode(&bare, &claims(), &cluster.signing).unwrap();
        assert!(cluster.verify(&token).is_none());
        // One changed character of the body.
        let token = cluster.sign(&claims()).unwrap();
        let mut parts: Vec<_> = token.split('.').map(str::to_owned).collect();
        parts[1] = URL_SAFE_NO_PAD.encode(
            serde_json::to_vec(&Claims {
                sub: "0xabd".into(),
                ..claims()
            })
            .unwrap(),
        );
        assert!(cluster.verify(&parts.join(".")).is_none());
    }

    #[test]
    fn minting_validates_subject_claims_and_ttl() {
        let tokens = tokens(1);
        let mint = |subject: &str, custom: BTreeMap<String, String>, secs| {
            let result = tokens.mint(&ns(), binding(), subject, custom, Duration::from_secs(secs));
            result.map_err(|e| e.message)
        };
        let no_claims = BTreeMap::new;
        let assert_error = |result: Result<_, String>, text: &str| {
            let message = result.map(|_: Zeroizing<String>| ()).unwrap_err();
            assert!(message.contains(text), "{message}");
        };
        assert_error(mint("", no_claims(), 60), "subject");
        assert_error(mint(&"x".repeat(257), no_claims(), 60), "256");
        assert_error(mint("ak_x", no_claims(), 60), "API key");
        assert_error(mint("a:b", no_claims(), 60), "API key");
        assert_error(mint("a", no_claims(), 0), "expires_in");
        assert_error(mint("a", no_claims(), 24 * 60 * 60 + 1), "86400");
        let many = (0..17).map(|i| (i.to_string(), String::new())).collect();
        assert_error(mint("a", many, 60), "limit is 16");
        let big = BTreeMap::from([("k".to_owned(), "v".repeat(4096))]);
        assert_error(mint("a", big, 60), "4097");
        let largest_allowed = BTreeMap::from([("k".to_owned(), "v".repeat(4095))]);
        assert!(mint(&"é".repeat(256), largest_allowed, 24 * 60 * 60).is_ok());
    }
}
