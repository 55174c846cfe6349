//! Routes for authentication: tokens, wallet sign-in and OIDC providers.

use orama_proto::api::auth::{
    Challenge, ChallengeRequest, Issuer, IssuerList, LogoutRequest, RefreshRequest,
    SetWalletsRequest, VerifyRequest, WalletSession, WalletSettings,
};
use orama_proto::api::database::Done;
use orama_proto::api::{CreateTokenRequest, Revocation, TokenResponse, WhoAmI};
use orama_proto::credentials::Signed;
use serde_json::Value;

use super::*;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/auth/jwks", Public, Audit::Read, LimitClass::Exempt)
        .calls("Jwks", handler!(|api, _| api.jwks()))
        .link()
        .returns("Returns the public keys that verify JWTs, as a JSON Web Key Set (JWKS).", &[(200, json::<Value>)]),
    on(GET, "/.well-known/jwks.json", Public, Audit::Read, LimitClass::Exempt)
        .calls("Jwks", handler!(|api, _| api.jwks()))
        .link()
        .returns("Alias of `/v1/auth/jwks`.", &[(200, json::<Value>)]),
    on(GET, "/v1/auth/whoami", AnyCredential, Audit::Read, LimitClass::Management)
        .calls("WhoAmI", handler!(|api, call| api.who_am_i(&call)))
        .returns("Returns the identity behind the request's credential.", &[(200, json::<WhoAmI>)]),
    on(POST, "/v1/auth/token", ANY_KEY, Audit::Sampled("token.exchange"), LimitClass::Standard)
        .calls("IssueToken", handler!(|api, call| api.issue_token(&call).await))
        .returns("Exchanges an API key for a JWT that expires after 15 minutes.", &[(200, json::<TokenResponse>)]),
    on(POST, "/v1/auth/tokens", Owner, Audit::Sampled("token.issue"), LimitClass::Standard)
        .calls("IssueUsersToken", handler!(|api, call| api.issue_users_token(call).await))
        .takes(json::<CreateTokenRequest>)
        .returns("Issues a JWT for an end user whom your backend has authenticated.", &[(201, json::<TokenResponse>)]),
    on(POST, "/v1/auth/revoke-tokens", OWNER_OR_KEYS, Audit::Change("token.revoke_all"), LimitClass::Management)
        .calls("RevokeTokens", handler!(|api, call| api.revoke_issued(&call, Signed::Tokens).await))
        .returns("Invalidates all JWTs and wallet sessions that the namespace has issued, and closes their WebSockets.", &[(200, json::<Revocation>)]),
    on(POST, "/v1/auth/revoke-urls", OWNER_OR_KEYS, Audit::Change("url.revoke_all"), LimitClass::Management)
        .calls("RevokeUrls", handler!(|api, call| api.revoke_issued(&call, Signed::Urls).await))
        .returns("Invalidates all signed URLs of the namespace's files.", &[(200, json::<Revocation>)]),
    on(POST, "/v1/auth/challenge", Public, END_USER, LimitClass::Standard)
        .calls("Challenge", handler!(|api, call| api.challenge(call).await))
        .takes(json::<ChallengeRequest>)
        .returns("Returns a challenge for a wallet to sign. Wallet sign-in must be enabled in the namespace.", &[(200, json::<Challenge>)]),
    on(POST, "/v1/auth/verify", Public, END_USER, LimitClass::Standard)
        .calls("SignIn", handler!(|api, call| api.sign_in(call).await))
        .takes(json::<VerifyRequest>)
        .returns("Verifies a wallet's signature and starts a session.", &[(200, json::<WalletSession>)]),
    on(POST, "/v1/auth/api-key", Public, END_USER, LimitClass::Standard)
        .calls("SignIn", handler!(|api, call| api.sign_in(call).await))
        .takes(json::<VerifyRequest>)
        .returns("Alias of `/v1/auth/verify`.", &[(200, json::<WalletSession>)]),
    on(POST, "/v1/auth/refresh", Public, END_USER, LimitClass::Standard)
        .calls("RefreshSession", handler!(|api, call| api.refresh_session(call).await))
        .takes(json::<RefreshRequest>)
        .returns("Exchanges the refresh token of a wallet session for new tokens.", &[(200, json::<WalletSession>)]),
    on(POST, "/v1/auth/logout", AnyCredential, END_USER, LimitClass::Standard)
        .calls("LogOut", handler!(|api, call| api.log_out(call).await))
        .takes(json::<LogoutRequest>)
        .returns("Revokes one session of a wallet, or all of its sessions.", &[(200, json::<Done>)]),
    on(GET, "/v1/auth/wallets", READ, Audit::Read, LimitClass::Standard)
        .calls("WalletSettings", handler!(|api, call| api.wallet_settings(&call).await))
        .returns("Returns the wallet sign-in settings.", &[(200, json::<WalletSettings>)]),
    on(PUT, "/v1/auth/wallets", Owner, Audit::Change("wallets.set"), LimitClass::Standard)
        .calls("SetWalletSettings", handler!(|api, call| api.set_wallet_settings(call).await))
        .takes(json::<SetWalletsRequest>)
        .returns("Enables or disables wallet sign-in.", &[(200, json::<WalletSettings>)]),
    on(GET, "/v1/auth/issuers", READ, Audit::Read, LimitClass::Standard)
        .calls("ListIssuers", handler!(|api, call| api.list_issuers(&call).await))
        .returns("Lists the OIDC providers whose tokens the namespace accepts.", &[(200, json::<IssuerList>)]),
    on(PUT, "/v1/auth/issuers", Owner, Audit::Change("provider.set"), LimitClass::Standard)
        .calls("PutIssuer", handler!(|api, call| api.put_issuer(call).await))
        .takes(json::<Issuer>)
        .returns("Adds an OIDC provider, or replaces the provider with the same name.", &[(200, json::<IssuerList>)]),
    on(DELETE, "/v1/auth/issuers/{issuer}", Owner, Audit::Change("provider.delete"), LimitClass::Standard)
        .calls("DeleteIssuer", handler!(|api, call| api.delete_issuer(&call).await))
        .returns("Removes an OIDC provider.", &[(200, json::<IssuerList>)]),
];

#[cfg(test)]
mod tests {
    use super::{LimitClass, ROUTES};

    #[test]
    fn a_flood_does_not_prevent_revoking_all_tokens_or_urls() {
        for path in ["/v1/auth/revoke-tokens", "/v1/auth/revoke-urls"] {
            let route = ROUTES.iter().find(|route| route.pattern == path).unwrap();
            assert_eq!(route.limit_class, LimitClass::Management);
        }
    }
}
