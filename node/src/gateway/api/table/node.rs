//! Routes for the health, version and peers of a node.

use actix_web::http::StatusCode;
use orama_proto::api::node::{Health, NetworkStatus, PeerList, Status, Version};
use serde_json::Value;

use super::*;
use crate::gateway::respond;
use crate::gateway::routes::openapi;

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    on(GET, "/health", Public, Audit::Read, LimitClass::Exempt)
        .calls("Health", handler!(|api, _| api.health()))
        .link()
        .returns("Alias of `/v1/health`.", &[(200, json::<Health>)]),
    on(GET, "/v1/health", Public, Audit::Read, LimitClass::Exempt)
        .calls("Health", handler!(|api, _| api.health()))
        .link()
        .returns("Health check: reports whether the node is serving requests.", &[(200, json::<Health>)]),
    on(GET, "/v1/version", Public, Audit::Read, LimitClass::Exempt)
        .calls("Version", handler!(|api, _| api.version()))
        .link()
        .returns("Returns the version of the node's binary.", &[(200, json::<Version>)]),
    on(GET, "/v1/status", Public, Audit::Read, LimitClass::Exempt)
        .calls("Status", handler!(|api, _| api.status()))
        .link()
        .returns("Identifies the node that handled the request.", &[(200, json::<Status>)]),
    on(GET, "/v1/network/status", READ, Audit::Read, LimitClass::Standard)
        .calls("NetworkStatus", handler!(|api, _| api.network_status()))
        .returns("Reports whether the node is connected to its cluster.", &[(200, json::<NetworkStatus>)]),
    on(GET, "/v1/network/peers", READ, Audit::Read, LimitClass::Standard)
        .calls("Peers", handler!(|api, _| api.peers()))
        .returns("Lists the peers that the node is connected to.", &[(200, json::<PeerList>)]),
    on(GET, "/v1/openapi.json", Public, Audit::Read, LimitClass::Exempt)
        .calls("OpenApi", handler!(|_, _| Ok(respond::json_bytes(StatusCode::OK, openapi::document()))))
        .returns("Returns this reference as an OpenAPI document.", &[(200, json::<Value>)]),
];
