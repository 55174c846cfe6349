//! Bodies about the people who use an application: how they sign in, and the topics that are open to them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Topics that people may use with their tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OpenTopic {
    /// A topic, or a pattern as in triggers. `{user}` stands for the subject of the person's token.
    pub pattern: String,
    /// Whether they may publish too. Otherwise they only listen.
    #[serde(default)]
    pub publish: bool,
}

/// The answer of `/v1/pubsub/allowed`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct OpenTopicList {
    /// All that is open, by pattern.
    pub allowed: Vec<OpenTopic>,
}

/// Whether and how people sign in to a namespace with a wallet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WalletSettings {
    /// Whether everybody who has a wallet may sign in, and then call the functions that are not internal.
    pub enabled: bool,
    /// The hosts of the application's pages, such as `shop.example`. If there are any, only messages by EIP-4361 that
    /// name one of them are accepted.
    #[serde(default)]
    pub domains: Vec<String>,
}

/// The body of `POST /v1/auth/challenge`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct ChallengeRequest {
    /// The address of an Ethereum or Solana wallet. Its form says which it is.
    pub wallet: String,
    /// The namespace, unless the host name selects it.
    #[serde(default)]
    pub namespace: Option<String>,
    /// Any word. It is answered again, and has no effect.
    #[serde(default)]
    pub purpose: Option<String>,
}

/// The answer of `POST /v1/auth/challenge`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Challenge {
    /// The wallet, as it was given.
    pub wallet: String,
    /// The namespace.
    pub namespace: String,
    /// Valid for one sign-in of this wallet.
    pub nonce: String,
    /// The text to sign, by EIP-4361. It has the nonce in it.
    pub message: String,
    /// What the request said.
    pub purpose: String,
    /// When the nonce ends.
    pub expires_at: Timestamp,
}

/// The body of `POST /v1/auth/verify`: `message`, or else `wallet` and `nonce`, with the signature.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct VerifyRequest {
    /// The text that was signed: that of the challenge, or another by EIP-4361 with its nonce.
    #[serde(default)]
    pub message: Option<String>,
    /// The wallet, if it has signed the bare nonce.
    #[serde(default)]
    pub wallet: Option<String>,
    /// That nonce.
    #[serde(default)]
    pub nonce: Option<String>,
    /// Ethereum: the 65 bytes of `personal_sign` in hex. Solana: 64 bytes in base64 or base58.
    pub signature: String,
    /// The namespace, unless the message or the host name says it.
    #[serde(default)]
    pub namespace: Option<String>,
}

/// The tokens of a person who has signed in with a wallet.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct WalletSession {
    /// The person's token.
    pub access_token: String,
    /// Always `Bearer`.
    pub token_type: String,
    /// How long that token is valid, in seconds.
    pub expires_in: u64,
    /// Gets the next tokens, once, within 30 days.
    pub refresh_token: String,
    /// Who functions see as the caller: the wallet, that of Ethereum in lower case.
    pub subject: String,
    /// The same as `subject`.
    pub wallet: String,
    /// The namespace.
    pub namespace: String,
    /// The same as `access_token`, for clients that expect it. It is no key of the namespace.
    pub api_key: String,
    /// The nonce that was signed. A refresh has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nonce: Option<String>,
    /// Always true.
    pub signature_verified: bool,
}

/// The body of `POST /v1/auth/refresh`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct RefreshRequest {
    /// The newest refresh token of the session. An earlier one ends the session.
    pub refresh_token: String,
}

/// The body of `POST /v1/auth/logout`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct LogoutRequest {
    /// Ends the session of this token.
    #[serde(default)]
    pub refresh_token: Option<String>,
    /// Ends all sessions of the person whose token the request has.
    #[serde(default)]
    pub all: bool,
}

/// Another service whose tokens a namespace accepts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Issuer {
    /// 1 to 32 lower-case letters, digits and hyphens. Its user 7 is `NAME|7` to functions.
    pub name: String,
    /// The `iss` of its tokens, a URL.
    pub issuer: String,
    /// What the `aud` of its tokens must have.
    pub audience: String,
    /// Where its keys are. When absent, the issuer's `/.well-known/openid-configuration` is asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwks_uri: Option<String>,
}

/// The answer of `/v1/auth/issuers`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct IssuerList {
    /// All issuers, by name.
    pub issuers: Vec<Issuer>,
}
