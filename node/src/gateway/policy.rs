//! Authorization. Each route names a [`Policy`], and this file defines which callers each policy allows.

use orama_proto::credentials::OperatorScope;
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, Scope};

use super::credential::{forbidden, unauthorized};

/// Who may send a request. A token that was issued for an API key counts as that key. The scope `admin` includes all
/// others but `keys`. A named operator with the scope `admin` counts as the admin token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Policy {
    /// Everybody. Credentials are not read, so that a wrong one does not make a probe fail.
    Public,
    /// Everybody, but a credential that is given must be valid.
    AnyCredential,
    /// For invocations: like `AnyCredential`, but an API key needs the scope `invoke`. The function's settings may
    /// restrict access further.
    Optional,
    /// An API key with the scope `admin`.
    Owner,
    /// An API key with one of these scopes.
    Key(&'static [Scope]),
    /// An API key with this scope, or an end user. The handler checks that the topic is open to end users.
    Topic(Scope),
    /// An API key with the scope `admin`, or the operator.
    OwnerOrAdmin,
    /// An end user.
    User,
    /// The admin token.
    Admin,
    /// The admin token, or a named operator with one of these scopes.
    Operator(&'static [OperatorScope]),
}

impl Policy {
    /// Checks a named operator, and returns the principal with which the handler runs.
    pub(crate) fn admit_operator(self, scopes: &[OperatorScope]) -> Result<Principal, ApiError> {
        if scopes.contains(&OperatorScope::Admin) {
            self.check(&Principal::Admin)?;
            return Ok(Principal::Admin);
        }
        let sufficient: &[OperatorScope] = match self {
            // These routes are open to everybody, so the operator needs no privileges there.
            Self::Public | Self::AnyCredential => return Ok(Principal::Anonymous),
            Self::Operator(sufficient) => sufficient,
            Self::Admin | Self::OwnerOrAdmin | Self::Optional => &[],
            Self::Owner | Self::Key(_) | Self::Topic(_) | Self::User => {
                return Err(forbidden(
                    "an operator's token belongs to no namespace; use an API key of the namespace",
                ));
            }
        };
        if sufficient.iter().any(|scope| scopes.contains(scope)) {
            return Ok(Principal::Admin);
        }
        let needed = [sufficient, &[OperatorScope::Admin]].concat();
        Err(forbidden(&format!(
            "this needs an operator with the scope {}; this operator has {}",
            OperatorScope::join(&needed, " or "),
            OperatorScope::join(scopes, ", "),
        )))
    }

    /// Checks any other caller whose credential is valid, or who has none.
    pub(crate) fn check(self, principal: &Principal) -> Result<(), ApiError> {
        let is_end_user = principal.end_user().is_some();
        match self {
            Self::Public | Self::AnyCredential => Ok(()),
            Self::Optional if principal.key_limits().is_none() => Ok(()),
            Self::Optional => require_key(principal, &[Scope::Invoke]),
            _ if *principal == Principal::Anonymous => Err(unauthorized(
                "missing API key: send `Authorization: Bearer <key>`",
            )),
            Self::OwnerOrAdmin if *principal == Principal::Admin => Ok(()),
            Self::Owner | Self::OwnerOrAdmin => require_key(principal, &[Scope::Admin]),
            Self::Key(scopes) => require_key(principal, scopes),
            Self::Topic(_) | Self::User if is_end_user => Ok(()),
            Self::Topic(scope) => require_key(principal, &[scope]),
            // An API key's token can register devices like an end user, with the namespace as its subject.
            Self::User if matches!(principal, Principal::Jwt { .. }) => {
                require_key(principal, &[Scope::Admin])
            }
            Self::User => Err(unauthorized(
                "this endpoint needs an end user's token, not an API key",
            )),
            Self::Admin | Self::Operator(_) if *principal == Principal::Admin => Ok(()),
            Self::Admin | Self::Operator(_) => {
                Err(forbidden("this needs the administrative token"))
            }
        }
    }
}

/// Checks that the caller has an API key with one of these scopes.
fn require_key(principal: &Principal, scopes: &[Scope]) -> Result<(), ApiError> {
    let join_scopes = |scopes: &[Scope], separator| {
        let names: Vec<_> = scopes.iter().map(|scope| scope.as_str()).collect();
        names.join(separator)
    };
    match principal.key_limits() {
        Some(limits) if scopes.iter().any(|scope| limits.allow(*scope)) => Ok(()),
        Some(limits) => Err(forbidden(&format!(
            "this needs an API key with the scope {}; this key has {}",
            join_scopes(scopes, " or "),
            join_scopes(&limits.scopes(), ", "),
        ))),
        None if *principal == Principal::Admin => Err(forbidden(
            "the administrative token belongs to no namespace; use an API key of the namespace",
        )),
        None => Err(forbidden(
            "a token of an end user may invoke functions; managing them needs an API key",
        )),
    }
}
