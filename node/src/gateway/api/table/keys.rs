//! Routes for API keys. A tenant's routes and an operator's share their handlers.

use orama_proto::api::{
    CreateKeyRequest, CreateKeyResponse, KeyList, KeyRevocation, RevokeKeyRequest,
};

use super::*;
use parameters::credentials::KEY_FILTERS;

const KEYS: Policy = Key(&[Scope::Keys]);

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/auth/keys", OWNER_OR_KEYS, Audit::Read, LimitClass::Management)
        .calls("OwnKeys", handler!(|api, call| api.list_keys(&call).await))
        .returns("Lists the API keys of the namespace, without their secret values.", &[(200, json::<KeyList>)]),
    on(POST, "/v1/auth/keys", KEYS, Audit::Change("key.issue"), LimitClass::Management)
        .calls("CreateOwnKey", handler!(|api, call| api.create_key(call).await))
        .takes(json::<CreateKeyRequest>)
        .returns("Creates a child of the caller's API key, which cannot have more scopes or expire later. A token cannot create keys. The body is optional.", &[(201, json::<CreateKeyResponse>)]),
    on(POST, "/v1/auth/keys/revoke", KEYS, Audit::Change("key.revoke"), LimitClass::Management)
        .calls("FindAndRevokeOwnKey", handler!(|api, call| api.revoke_key(call).await))
        .takes(json::<RevokeKeyRequest>)
        .returns("Revokes an API key by its id or value, optionally as leaked. The caller must have all scopes of that key.", &[(200, json::<KeyRevocation>)]),
    on(DELETE, "/v1/auth/keys/{id}", KEYS, Audit::Change("key.revoke"), LimitClass::Management)
        .calls("RevokeOwnKey", handler!(|api, call| api.delete_key(&call).await))
        .returns("Revokes an API key and its descendants. The caller must have all scopes of that key.", &[(200, json::<KeyRevocation>)]),

    on(GET, "/v1/admin/keys", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("ListAllKeys", handler!(|api, call| api.list_all_keys(&call).await))
        .strict()
        .with(KEY_FILTERS)
        .returns("Lists the API keys of all namespaces, without their secret values.", &[(200, json::<KeyList>)]),
    on(POST, "/v1/admin/keys/revoke", Admin, Audit::Change("key.revoke"), LimitClass::Standard)
        .calls("FindAndRevokeKey", handler!(|api, call| api.revoke_key(call).await))
        .takes(json::<RevokeKeyRequest>)
        .returns("Revokes an API key of any namespace by its id or value, optionally as leaked.", &[(200, json::<KeyRevocation>)]),
    on(GET, "/v1/admin/namespaces/{namespace}/keys", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("ListKeys", handler!(|api, call| api.list_keys(&call).await))
        .returns("Lists the API keys of a namespace, without their secret values.", &[(200, json::<KeyList>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/keys", Admin, Audit::Change("key.issue"), LimitClass::Standard)
        .calls("CreateKey", handler!(|api, call| api.create_key(call).await))
        .takes(json::<CreateKeyRequest>)
        .returns("Creates an API key. The body is optional.", &[(201, json::<CreateKeyResponse>)]),
    on(DELETE, "/v1/admin/namespaces/{namespace}/keys/{id}", Admin, Audit::Change("key.revoke"), LimitClass::Standard)
        .calls("RevokeKey", handler!(|api, call| api.delete_key(&call).await))
        .returns("Revokes an API key and its descendants.", &[(200, json::<KeyRevocation>)]),
];
