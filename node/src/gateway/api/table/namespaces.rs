//! Routes for namespaces and their limits, and custom domains.

use orama_proto::api::quotas::{LimitList, RequestRateLimit, SetLimitsRequest};
use orama_proto::api::sites::{DomainInfo, DomainList};
use orama_proto::api::{
    CreateNamespaceRequest, CreateNamespaceResponse, CreateTokenRequest, Message, NamespaceList,
    Revocation, TokenResponse,
};

use super::*;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/v1/namespace/limits", ANY_KEY, Audit::Read, LimitClass::Report)
        .calls("OwnLimits", handler!(|api, call| api.own_limits(&call).await))
        .returns("Returns the namespace's limits and their current use, even while it is suspended.", &[(200, json::<LimitList>)]),
    on(GET, "/v1/namespace/rate-limit", ANY_KEY, Audit::Read, LimitClass::Report)
        .calls("RequestRateLimit", handler!(|api, call| api.request_rate_limit(&call)))
        .returns("Returns the namespace's request limit. Only the operator can change it.", &[(200, json::<RequestRateLimit>)]),

    on(GET, "/v1/admin/namespaces", OPERATOR_READ_OR_BACKUP, Audit::Read, LimitClass::Standard)
        .calls("ListNamespaces", handler!(|api, call| api.list_namespaces(&call).await))
        .with(&[&parameters::backup::DIVERGED])
        .returns("Lists all namespaces.", &[(200, json::<NamespaceList>)]),
    on(POST, "/v1/admin/namespaces", Admin, Audit::Change("namespace.create"), LimitClass::Standard)
        .calls("CreateNamespace", handler!(|api, call| api.create_namespace(call).await))
        .takes(json::<CreateNamespaceRequest>)
        .returns("Creates a namespace and its first API key.", &[(201, json::<CreateNamespaceResponse>)]),
    on(DELETE, "/v1/admin/namespaces/{namespace}", Admin, Audit::Change("namespace.delete"), LimitClass::Standard)
        .calls("DeleteNamespace", handler!(|api, call| api.delete_namespace(&call).await))
        .returns("Deletes a namespace with everything in it.", &[(200, json::<Revocation>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/pause", Admin, Audit::Change("namespace.pause"), LimitClass::Standard)
        .calls("PauseNamespace", handler!(|api, call| api.pause(&call).await))
        .returns("Pauses a namespace: schedules, triggers and events stop invoking functions, and events are queued.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/resume", Admin, Audit::Change("namespace.resume"), LimitClass::Standard)
        .calls("ResumeNamespace", handler!(|api, call| api.resume(&call).await))
        .returns("Resumes a paused namespace, and brings a restored copy online.", &[(200, json::<Message>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/suspend", Admin, Audit::Change("namespace.suspend"), LimitClass::Standard)
        .calls("SuspendNamespace", handler!(|api, call| api.set_suspended(&call, true).await))
        .returns("Suspends a namespace: stops its requests, WebSockets, events and schedules, and keeps its data.", &[(200, json::<Revocation>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/unsuspend", Admin, Audit::Change("namespace.unsuspend"), LimitClass::Standard)
        .calls("UnsuspendNamespace", handler!(|api, call| api.set_suspended(&call, false).await))
        .returns("Lifts the suspension of a namespace.", &[(200, json::<Message>)]),
    on(GET, "/v1/admin/namespaces/{namespace}/limits", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("Limits", handler!(|api, call| api.limits(&call).await))
        .returns("Returns the limits of a namespace and their current use.", &[(200, json::<LimitList>)]),
    on(PATCH, "/v1/admin/namespaces/{namespace}/limits", Admin, Audit::Change("limits.set"), LimitClass::Standard)
        .calls("SetLimits", handler!(|api, call| api.set_limits(call).await))
        .takes(json::<SetLimitsRequest>)
        .returns("Changes limits of a namespace, which override the defaults.", &[(200, json::<LimitList>)]),
    on(GET, "/v1/admin/limits", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("Limits", handler!(|api, call| api.limits(&call).await))
        .returns("Returns the default limits of namespaces.", &[(200, json::<LimitList>)]),
    on(PATCH, "/v1/admin/limits", Admin, Audit::Change("limits.set"), LimitClass::Standard)
        .calls("SetLimits", handler!(|api, call| api.set_limits(call).await))
        .takes(json::<SetLimitsRequest>)
        .returns("Changes default limits. Each applies to every namespace separately.", &[(200, json::<LimitList>)]),
    on(POST, "/v1/admin/namespaces/{namespace}/tokens", Admin, Audit::Request("token.issue"), LimitClass::Standard)
        .calls("CreateToken", handler!(|api, call| api.create_token(call).await))
        .takes(json::<CreateTokenRequest>)
        .returns("Issues a JWT for an end user of the namespace.", &[(201, json::<TokenResponse>)]),
    on(GET, "/v1/admin/domains", OPERATOR_READ, Audit::Read, LimitClass::Standard)
        .calls("ListDomains", handler!(|api, call| api.list_domains(&call).await))
        .returns("Lists the custom domains.", &[(200, json::<DomainList>)]),
    on(POST, "/v1/admin/domains", Admin, Audit::Change("domain.add"), LimitClass::Standard)
        .calls("AddDomain", handler!(|api, call| api.add_domain(call).await))
        .takes(json::<DomainInfo>)
        .returns("Points a custom domain at the site of a namespace.", &[(200, json::<Message>)]),
    on(DELETE, "/v1/admin/domains/{domain}", Admin, Audit::Change("domain.delete"), LimitClass::Standard)
        .calls("RemoveDomain", handler!(|api, call| api.remove_domain(&call).await))
        .returns("Removes a custom domain.", &[(200, json::<Message>)]),
];
