//! Request and response bodies for end-user authentication: wallet sign-in, sessions, OIDC providers, and the topics
//! that end users may access.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::Timestamp;

/// Topics that end users may access with their tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OpenTopic {
    /// A topic, or a pattern as in triggers. `{user}` is replaced by the subject of the user's token.
    pub pattern: String,
    /// Whether end users may also publish. Otherwise they may only subscribe.
    #[serde(default)]
    pub publish: bool,
}

/// The response to `/v1/pubsub/allowed`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct OpenTopicList {
    /// The allowed topics, sorted by pattern.
    pub allowed: Vec<OpenTopic>,
}

/// A namespace's settings for wallet sign-in.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WalletSettings {
    /// Whether anyone with a wallet may sign in, and then invoke the functions that are not internal.
    pub enabled: bool,
    /// The hosts of the web app, such as `shop.example`. If there are none, any site may ask for a sign-in.
    #[serde(default)]
    pub domains: Vec<String>,
}

/// The body of `PUT /v1/auth/wallets`.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetWalletsRequest {
    /// Whether anyone with a wallet may sign in. This needs either `domains` or `any_site`.
    pub enabled: bool,
    /// The hosts of the web app, such as `shop.example`. Only EIP-4361 messages that name one of them are accepted.
    #[serde(default)]
    pub domains: Vec<String>,
    /// Whether any site may ask a user for the signature, and a signature of the bare nonce is accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub any_site: bool,
}

/// The body of `POST /v1/auth/challenge`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChallengeRequest {
    /// An Ethereum or Solana wallet address. The chain is detected from its format.
    pub wallet: String,
    /// The namespace, unless the host name selects it.
    #[serde(default)]
    pub namespace: Option<String>,
    /// The network that the message names. Ethereum: a number, or a string in decimal or `0x` hex; default 1. Solana:
    /// `mainnet` (the default), `testnet`, `devnet` or `localnet`, optionally prefixed with `solana:`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain_id: Option<Value>,
    /// An arbitrary string. It is echoed in the response and has no other effect.
    #[serde(default)]
    pub purpose: Option<String>,
    /// Accepted for clients of the Orama Network. The chain is detected from the wallet's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain_type: Option<String>,
}

/// The response to `POST /v1/auth/challenge`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Challenge {
    /// The wallet address from the request.
    pub wallet: String,
    /// The namespace.
    pub namespace: String,
    /// A nonce that is valid for one sign-in of this wallet.
    pub nonce: String,
    /// The EIP-4361 message to sign. It contains the nonce.
    pub message: String,
    /// The `purpose` from the request.
    pub purpose: String,
    /// When the nonce expires.
    pub expires_at: Timestamp,
}

/// The body of `POST /v1/auth/verify`: the signature, with either `message` or `wallet` and `nonce`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VerifyRequest {
    /// The signed message: the message of the challenge, or another EIP-4361 message that contains its nonce.
    #[serde(default)]
    pub message: Option<String>,
    /// The wallet address, if the wallet signed only the nonce.
    #[serde(default)]
    pub wallet: Option<String>,
    /// The nonce, if the wallet signed only the nonce.
    #[serde(default)]
    pub nonce: Option<String>,
    /// Ethereum: the 65 bytes of `personal_sign` in hex. Solana: 64 bytes in base64 or base58.
    pub signature: String,
    /// The namespace, unless the message or the host name selects it.
    #[serde(default)]
    pub namespace: Option<String>,
    /// Accepted for clients of the Orama Network. The chain is detected from the wallet's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain_type: Option<String>,
    /// Accepted for clients of the Orama Network. There are no plans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
}

/// The tokens of a user who signed in with a wallet.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct WalletSession {
    /// The user's JWT.
    pub access_token: String,
    /// Always `Bearer`.
    pub token_type: String,
    /// Seconds until the access token expires.
    pub expires_in: u64,
    /// The token for getting the next pair of tokens. It is replaced at each refresh, and expires after 30 days.
    pub refresh_token: String,
    /// The caller that functions see: the wallet address, in lower case for Ethereum.
    pub subject: String,
    /// The same as `subject`.
    pub wallet: String,
    /// The namespace.
    pub namespace: String,
    /// The same as `access_token`, for clients that expect this field. It is not an API key of the namespace.
    pub api_key: String,
    /// The nonce that was signed. Absent in the response to a refresh.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nonce: Option<String>,
    /// Always true.
    pub signature_verified: bool,
}

/// The body of `POST /v1/auth/refresh`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RefreshRequest {
    /// The session's latest refresh token. The previous token is accepted for 30 seconds after its first use. Any other
    /// reuse revokes the session.
    pub refresh_token: String,
    /// Accepted for clients of the Orama Network. The token names its namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

/// The body of `POST /v1/auth/logout`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LogoutRequest {
    /// Revoke the session of this refresh token.
    #[serde(default)]
    pub refresh_token: Option<String>,
    /// Revoke all sessions of the user whose access token authenticates the request.
    #[serde(default)]
    pub all: bool,
    /// Accepted for clients of the Orama Network. The token names its namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

/// An OIDC provider whose JWTs a namespace accepts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Issuer {
    /// 1 to 32 lower-case letters, digits and hyphens. Functions see the provider's user `7` as `NAME|7`.
    pub name: String,
    /// The `iss` claim of its tokens, a URL.
    pub issuer: String,
    /// The value that the audience claim of its tokens must contain.
    pub audience: String,
    /// The claim to compare with `audience`, such as `azp` or `client_id`. Default: `aud`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audience_claim: Option<String>,
    /// The URL of its JWKS. By default it is discovered through the issuer's `/.well-known/openid-configuration`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jwks_uri: Option<String>,
}

impl Issuer {
    /// The name of the claim that is compared with `audience`.
    pub fn audience_claim(&self) -> &str {
        self.audience_claim.as_deref().unwrap_or("aud")
    }
}

/// The response to `/v1/auth/issuers`.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct IssuerList {
    /// The OIDC providers, sorted by name.
    pub issuers: Vec<Issuer>,
}
