//! Lists, creates and revokes API keys, for operators and for keys with the scope `keys`.

use orama_actors::auth::{KeySelector, RevokeKey, revoke_all_advice};
use orama_proto::api::{
    CreateKeyRequest, CreateKeyResponse, KeyInfo, KeyList, KeyRevocation, RevokeKeyRequest,
};
use orama_proto::audit::OPERATOR;
use orama_proto::invocation::Principal;
use orama_proto::limits::JSON_BODY_MAX_BYTES;
use orama_proto::{ApiError, KeyLimits, Namespace, Scope, Timestamp};

use super::parameters::credentials::{KEY_CREATOR, KEY_NAMESPACE, KEYS_SINCE};
use super::{Api, HttpResult};
use crate::gateway::credential::forbidden;
use crate::gateway::json_body::parse_json;
use crate::gateway::pipeline::Call;
use crate::gateway::respond;

/// The longest TTL of an API key that expires: ten years.
const KEY_TTL_MAX_SECS: u64 = 3650 * 24 * 60 * 60;

impl Api {
    pub(super) async fn list_keys(&self, call: &Call) -> HttpResult {
        self.await_consistency(call).await?;
        let namespace = self.namespace_of_keys(call).await?;
        respond::ok(&self.key_list(Some(&namespace)).await)
    }

    pub(super) async fn list_all_keys(&self, call: &Call) -> HttpResult {
        let namespace = call.get(&KEY_NAMESPACE)?;
        let creator = call.get(&KEY_CREATOR)?;
        let since = call.get(&KEYS_SINCE)?;
        self.await_consistency(call).await?;
        let mut list = self.key_list(namespace.as_ref()).await;
        if let Some(creator) = creator.as_deref() {
            list.keys =
                list.with_descendants(|key| may_have_created(creator, key.created_by.as_deref()));
        }
        list.keys
            .retain(|key| since.is_none_or(|since| key.created_at >= since));
        list.count = list.keys.len();
        respond::ok(&list)
    }

    /// The keys of one namespace, or of all.
    async fn key_list(&self, namespace: Option<&Namespace>) -> KeyList {
        let uses = self.platform.key_uses().list(namespace).await;
        let meta = self.platform.meta();
        let mut namespaces: Vec<Namespace> = match namespace {
            Some(namespace) => vec![namespace.clone()],
            None => meta
                .namespace_entries()
                .iter()
                .map(|entry| entry.name.clone())
                .collect(),
        };
        namespaces.sort();
        let mut keys = Vec::new();
        for key in namespaces.iter().flat_map(|name| meta.api_keys(name)) {
            let limits = key.limits();
            let origin = meta.api_key_origin(&key.namespace, &key.id);
            let origin = origin.as_deref();
            let last_used = uses.times.get(&(key.namespace.clone(), key.id.clone()));
            keys.push(KeyInfo {
                id: key.id.clone(),
                namespace: key.namespace.to_string(),
                label: key.label.clone(),
                created_at: key.created_at,
                scopes: scopes_without_keys(limits),
                manages_keys: limits.allow(Scope::Keys),
                expires_at: limits.expires_at(),
                last_chars: origin.map(|origin| origin.last_chars.clone()),
                created_by: origin.map(|origin| origin.created_by.clone()),
                parent: origin.and_then(|origin| origin.parent.clone()),
                last_used: last_used.copied(),
            });
        }
        KeyList {
            count: keys.len(),
            keys,
            last_used_incomplete: uses.is_incomplete,
        }
    }

    pub(super) async fn create_key(&self, mut call: Call) -> HttpResult {
        // The new key would outlive the token.
        if matches!(&*call.principal, Principal::Jwt { .. }) {
            return Err(forbidden(
                "a token cannot create an API key; use the API key itself",
            ));
        }
        let namespace = self.namespace_of_keys(&call).await?;
        let body = call.read_uncompressed(JSON_BODY_MAX_BYTES).await?;
        self.reauthenticate(&call).await?;
        // Every field has a default, so the body may be empty.
        let request = if body.is_empty() {
            CreateKeyRequest::default()
        } else {
            parse_json("key", &body)?
        };
        let limits = key_limits(&request, call.principal.key_limits())?;
        let actor = self.actor(&call);
        let parent = call.principal.key_id();
        let auth = self.platform.auth();
        let (record, key) = auth
            .create_key(
                &call.request_id,
                &namespace,
                &request.label,
                limits,
                &actor,
                parent,
            )
            .await?;
        respond::created(&CreateKeyResponse {
            id: record.id,
            scopes: limits.scopes(),
            expires_at: limits.expires_at(),
            namespace: namespace.into(),
            api_key: key.as_str().to_owned(),
        })
    }

    /// Revokes the key whose id is the last segment of the path.
    pub(super) async fn delete_key(&self, call: &Call) -> HttpResult {
        let namespace = self.namespace_of_keys(call).await?;
        let id = call.captures.last().map_or("", String::as_str);
        let request = RevokeKey {
            key: KeySelector::Id(id),
            namespace: Some(&namespace),
            leaked: false,
            caller: call.principal.key_limits(),
        };
        self.revoke_and_respond(call, request).await
    }

    /// Revokes the key that the body names.
    pub(super) async fn revoke_key(&self, mut call: Call) -> HttpResult {
        let body: RevokeKeyRequest = call.json("revocation").await?;
        self.reauthenticate(&call).await?;
        let key = match (&body.id, &body.api_key) {
            (Some(id), None) => KeySelector::Id(id),
            (None, Some(value)) => KeySelector::Value(value),
            _ => return Err(ApiError::validation("give either id or api_key")),
        };
        let named = body
            .namespace
            .as_deref()
            .map(Namespace::parse)
            .transpose()?;
        let own = call.principal.namespace();
        if own
            .zip(named.as_ref())
            .is_some_and(|(own, named)| own != named)
        {
            return Err(forbidden(
                "an API key can only revoke keys of its own namespace",
            ));
        }
        let request = RevokeKey {
            key,
            namespace: own.or(named.as_ref()),
            leaked: body.leaked,
            caller: call.principal.key_limits(),
        };
        self.revoke_and_respond(&call, request).await
    }

    async fn revoke_and_respond(&self, call: &Call, request: RevokeKey<'_>) -> HttpResult {
        let leaked = request.leaked;
        let auth = self.platform.auth();
        let result = auth.revoke_key(&call.request_id, request).await?;
        let revocation = self.revocation(&describe(&result, leaked)).await;
        respond::ok(&KeyRevocation {
            message: revocation.message,
            unconfirmed_nodes: revocation.unconfirmed_nodes,
            ..result
        })
    }

    /// The namespace of a tenant's key, or the namespace in an operator's path.
    async fn namespace_of_keys(&self, call: &Call) -> Result<Namespace, ApiError> {
        match call.principal.namespace() {
            Some(namespace) => Ok(namespace.clone()),
            None => self.existing_namespace(call).await,
        }
    }
}

/// Whether a key or an operator matches a filter by creator. An unknown creator matches, so that nobody overlooks it.
pub(super) fn may_have_created(wanted: &str, created_by: Option<&str>) -> bool {
    created_by
        .is_none_or(|actor| actor == wanted || actor.split_once(':') == Some((OPERATOR, wanted)))
}

pub(super) fn scopes_without_keys(limits: KeyLimits) -> Vec<Scope> {
    let mut scopes = limits.scopes();
    scopes.retain(|scope| *scope != Scope::Keys);
    scopes
}

/// The limits of a new key. `parent` has the limits of the creating key, or is `None` for an operator.
fn key_limits(
    request: &CreateKeyRequest,
    parent: Option<KeyLimits>,
) -> Result<KeyLimits, ApiError> {
    let inherited = parent.unwrap_or(KeyLimits::NONE);
    let scopes = match &request.scopes {
        Some(scopes) => scopes.clone(),
        None => scopes_without_keys(inherited),
    };
    if scopes.is_empty() && request.scopes.is_none() {
        return Err(ApiError::validation(
            "a child can have only its parent's scopes, and this key has only keys, which is not passed on by default; \
             name that scope, or use a parent that also has the scopes that the child needs",
        ));
    }
    if scopes.is_empty() {
        return Err(ApiError::validation("scopes must name at least one scope"));
    }
    let expires_at = match request.expires_in {
        None => inherited.expires_at(),
        Some(seconds @ 1..=KEY_TTL_MAX_SECS) => {
            Some(Timestamp(Timestamp::now().0 + seconds * 1_000_000))
        }
        Some(seconds) => {
            return Err(ApiError::validation(format!(
                "expires_in must be between 1 and {KEY_TTL_MAX_SECS} seconds (got {seconds})"
            )));
        }
    };
    let limits = KeyLimits::new(&scopes, expires_at);
    match parent {
        Some(parent) if !parent.include_scopes_of(limits) => Err(forbidden(
            "a new key cannot have a scope that this key lacks",
        )),
        Some(parent) if !parent.include(limits) => Err(forbidden(
            "a new key cannot expire later than this key; omit the lifetime to use this key's expiry",
        )),
        _ => Ok(limits),
    }
}

/// The message of a revocation.
fn describe(result: &KeyRevocation, leaked: bool) -> String {
    let key = format!("API key {} of namespace {:?}", result.id, result.namespace);
    let mut sentences = Vec::new();
    if result.existed {
        sentences.push(format!("{key} revoked"));
    } else {
        sentences.push(format!(
            "{key} does not exist: it was revoked earlier, or the id is mistyped"
        ));
    }
    if !result.descendants.is_empty() {
        sentences.push(format!(
            "Revoked with it: {}",
            result.descendants.join(", ")
        ));
    }
    if leaked {
        let subject = if result.existed {
            "The"
        } else {
            "If it was a key of this namespace, the"
        };
        sentences.push(format!(
            "{subject} user tokens and signed URLs that it issued are now invalid"
        ));
    }
    if result.may_have_untracked_credentials {
        sentences.push(format!(
            "Warning: any that it issued before the upgrade to 0.3.1 name no key and stay valid; to invalidate them, {}",
            revoke_all_advice(&result.namespace)
        ));
    }
    sentences.join(". ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_filter_by_creator_keeps_keys_of_unknown_origin() {
        assert!(may_have_created("ada", None));
        assert!(may_have_created("ada", Some("operator:ada")));
        assert!(may_have_created("operator:ada", Some("operator:ada")));
        assert!(!may_have_created("operator", Some("operator:ada")));
        assert!(!may_have_created("ada", Some("operator")));
    }

    proptest! {
        #[test]
        fn a_new_key_never_exceeds_its_parent(
            parent_scopes in prop::sample::subsequence(Scope::ALL.to_vec(), 1..=6),
            parent_expires in any::<bool>(),
            scopes in prop::option::of(prop::sample::subsequence(Scope::ALL.to_vec(), 1..=6)),
            expires_in in prop::option::of(1..7_200_u64),
        ) {
            let in_an_hour = Timestamp(Timestamp::now().0 + 3_600_000_000);
            let parent = KeyLimits::new(&parent_scopes, parent_expires.then_some(in_an_hour));
            let request = CreateKeyRequest { label: String::new(), scopes, expires_in };
            if let Ok(child) = key_limits(&request, Some(parent)) {
                prop_assert!(child.scopes().into_iter().all(|scope| parent.allow(scope)));
                let never = Timestamp(u64::MAX);
                prop_assert!(child.expires_at().unwrap_or(never) <= parent.expires_at().unwrap_or(never));
                prop_assert!(request.scopes.is_some() || !child.allow(Scope::Keys));
            }
        }
    }
}
