//! Finds the version that an invocation runs, and checks whether the caller may invoke it.

use std::sync::Arc;
use std::time::Instant;

use orama_cluster::MetaStore;
use orama_cluster::meta::TriggerKinds;
use orama_proto::function::{FunctionSpec, FunctionVersion};
use orama_proto::invocation::Principal;
use orama_proto::{ApiError, ErrorCode, FunctionName, Namespace, Scope};

use crate::runtime::BoxFuture;

/// The functions of the cluster as this node knows them.
pub(crate) trait Catalog: Send + Sync + 'static {
    /// See [`MetaStore::resolve`].
    fn resolve(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Option<Arc<FunctionVersion>>;

    /// Whether such a version exists that is not deleted, active or not.
    fn exists(&self, namespace: &Namespace, name: &FunctionName, version: Option<u64>) -> bool;

    fn trigger_kinds(&self, namespace: &Namespace, name: &FunctionName) -> TriggerKinds;

    /// See [`MetaStore::confirm`]. The error message is only logged.
    fn confirm(&self, deadline: Instant) -> BoxFuture<'_, Result<(), String>>;

    /// Whether this node was paused after that time.
    fn was_paused_since(&self, _: Instant) -> bool {
        false
    }
}

impl Catalog for MetaStore {
    fn was_paused_since(&self, at: Instant) -> bool {
        self.resync().was_paused_within(at.elapsed())
    }

    fn resolve(
        &self,
        namespace: &Namespace,
        name: &FunctionName,
        version: Option<u64>,
    ) -> Option<Arc<FunctionVersion>> {
        Self::resolve(self, namespace, name, version)
    }

    fn exists(&self, namespace: &Namespace, name: &FunctionName, version: Option<u64>) -> bool {
        self.function(namespace, name, version).is_some()
    }

    fn trigger_kinds(&self, namespace: &Namespace, name: &FunctionName) -> TriggerKinds {
        Self::trigger_kinds(self, namespace, name)
    }

    fn confirm(&self, deadline: Instant) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            Self::confirm(self, deadline)
                .await
                .map_err(|error| error.to_string())
        })
    }
}

/// The version to run.
///
/// # Errors
/// `NOT_FOUND`, which names function and version and says when it is disabled.
pub(super) fn resolve(
    catalog: &dyn Catalog,
    namespace: &Namespace,
    name: &FunctionName,
    version: Option<u64>,
) -> Result<Arc<FunctionVersion>, ApiError> {
    // Version 0 means the latest.
    let version = version.filter(|v| *v != 0);
    catalog.resolve(namespace, name, version).ok_or_else(|| {
        let disabled = catalog.exists(namespace, name, version);
        missing(name, version, disabled)
    })
}

fn missing(name: &FunctionName, version: Option<u64>, disabled: bool) -> ApiError {
    let label = match version {
        Some(version) => format!("{name}@{version}"),
        None => name.to_string(),
    };
    let suffix = if disabled { " is disabled" } else { "" };
    ApiError::not_found(format!("Function not found: {label:?}{suffix}"))
}

/// Checks that the principal may invoke a function of `namespace`.
///
/// # Errors
/// `UNAUTHORIZED` for a caller without credential, `FORBIDDEN` for a known one.
pub(super) fn authorize(
    principal: &Principal,
    namespace: &Namespace,
    name: &FunctionName,
    spec: &FunctionSpec,
) -> Result<(), ApiError> {
    let is_same_namespace = principal.namespace() == Some(namespace);
    if (!spec.is_internal && (spec.is_public || is_same_namespace))
        || is_privileged(principal, namespace)
    {
        return Ok(());
    }
    if *principal == Principal::Anonymous {
        return Err(ApiError::new(
            ErrorCode::Unauthorized,
            format!("function {name:?} is not public: a credential is required"),
        ));
    }
    let reason = if spec.is_internal {
        "it is internal"
    } else {
        "the credential belongs to another namespace"
    };
    Err(ApiError::new(
        ErrorCode::Forbidden,
        format!("function {name:?} may not be invoked with this credential: {reason}"),
    ))
}

/// Whether the caller is the platform, the operator, or a developer of the namespace's functions.
fn is_privileged(principal: &Principal, namespace: &Namespace) -> bool {
    match principal {
        Principal::Admin | Principal::System => true,
        Principal::ApiKey {
            namespace: key_namespace,
            ..
        } => key_namespace == namespace && principal.has_scope(Scope::Admin),
        Principal::Anonymous | Principal::Jwt { .. } | Principal::Operator { .. } => false,
    }
}

/// Checks a function's `invocable_by`. `parent` is the function that invokes it, or `None` for a client.
///
/// # Errors
/// `FUNCTION_NOT_DIRECTLY_INVOCABLE`.
pub(crate) fn check_invocable_by(
    function: &FunctionVersion,
    principal: &Principal,
    parent: Option<&FunctionName>,
) -> Result<(), ApiError> {
    let name = &function.name;
    let listed = &function.spec.options.invocable_by;
    let is_listed = |parent: &FunctionName| listed.iter().any(|name| name == parent.as_str());
    if listed.is_empty()
        || parent.is_some_and(|parent| parent == name || is_listed(parent))
        || is_privileged(principal, &function.namespace)
    {
        return Ok(());
    }
    Err(ApiError::new(
        ErrorCode::FunctionNotDirectlyInvocable,
        format!("function {name:?} may be invoked only by the functions in its `invocable_by`"),
    ))
}

/// Closes a replaced version to callers without a key, because it may lack a security fix and still uses live data.
///
/// # Errors
/// `UNAUTHORIZED` for a caller without credential, `FORBIDDEN` for a known one.
pub(super) fn check_replaced(
    function: &FunctionVersion,
    stable: &FunctionVersion,
    principal: &Principal,
) -> Result<(), ApiError> {
    // The only newer version that can run is the canary.
    if function.version >= stable.version || !principal.is_outsider_of(&function.namespace) {
        return Ok(());
    }
    let code = if *principal == Principal::Anonymous {
        ErrorCode::Unauthorized
    } else {
        ErrorCode::Forbidden
    };
    let message = format!(
        "older versions of function {:?} need an API key of its namespace: call it without @VERSION",
        function.name
    );
    Err(ApiError::new(code, message))
}

/// The caller as the guest sees it. A credential proves an identity only within its own namespace, since
/// whoever issues tokens there chooses their subjects. So for a public function of another namespace the caller
/// is anonymous.
pub(super) fn seen_by_guest(principal: &Arc<Principal>, namespace: &Namespace) -> Arc<Principal> {
    match principal.namespace() {
        Some(other) if other != namespace => Arc::new(Principal::Anonymous),
        _ => Arc::clone(principal),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ns(text: &str) -> Namespace {
        Namespace::parse(text).unwrap()
    }

    #[test]
    fn access_depends_on_caller_and_function_visibility() {
        let key = |n: &str| Principal::ApiKey {
            namespace: ns(n),
            key_id: "key_1".into(),
        };
        let jwt = |n: &str| Principal::Jwt {
            namespace: ns(n),
            subject: "0xabc".into(),
            claims: Default::default(),
        };
        let callers = [
            Principal::Anonymous,
            key("own"),
            jwt("own"),
            key("other"),
            jwt("other"),
            Principal::Admin,
            Principal::System,
        ];
        // Per caller: public, private, internal, internal and public. 0 is allowed.
        let expected = [
            [0, 401, 401, 401],
            [0, 0, 0, 0],
            [0, 0, 403, 403],
            [0, 403, 403, 403],
            [0, 403, 403, 403],
            [0, 0, 0, 0],
            [0, 0, 0, 0],
        ];
        let name = FunctionName::parse("f").unwrap();
        for (caller, row) in callers.iter().zip(expected) {
            let kinds = [(true, false), (false, false), (false, true), (true, true)];
            for ((is_public, is_internal), want) in kinds.into_iter().zip(row) {
                let spec = FunctionSpec {
                    is_public,
                    is_internal,
                    ..FunctionSpec::default()
                };
                let actual = authorize(caller, &ns("own"), &name, &spec)
                    .map_or_else(|e| e.code.status(), |()| 0);
                assert_eq!(
                    actual, want,
                    "{caller:?} public={is_public} internal={is_internal}"
                );
            }
        }
    }

    #[test]
    fn caller_from_another_namespace_is_anonymous() {
        let outsider = Arc::new(Principal::Jwt {
            namespace: ns("other"),
            subject: "0xvictim".into(),
            claims: Default::default(),
        });
        assert_eq!(seen_by_guest(&outsider, &ns("own")).wallet(), "");
        assert_eq!(seen_by_guest(&outsider, &ns("other")).wallet(), "0xvictim");
        let admin = Arc::new(Principal::Admin);
        assert_eq!(*seen_by_guest(&admin, &ns("own")), Principal::Admin);
    }

    #[test]
    fn not_found_error_names_function_and_version() {
        let name = FunctionName::parse("hello").unwrap();
        let message = |version, disabled| missing(&name, version, disabled).message;
        assert_eq!(message(None, false), "Function not found: \"hello\"");
        assert_eq!(message(Some(3), false), "Function not found: \"hello@3\"");
        assert_eq!(
            message(None, true),
            "Function not found: \"hello\" is disabled"
        );
    }
}
