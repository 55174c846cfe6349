//! WebSockets that Workers and objects accept, with real clients. `faults::rooms` of the cluster's tests loses nodes.

mod limits;
mod plain;
mod rooms;
mod threads;

use orama_proto::api::CreateKeyResponse;
use orama_tests::Node;
use reqwest::Method;

/// The close code of a socket whose credential was revoked.
const REVOKED: u16 = 4403;

async fn new_key(node: &Node) -> CreateKeyResponse {
    let created = node.admin(Method::POST, "/v1/admin/namespaces/shop/keys", None);
    created.await.expect(201).parse()
}

async fn revoke(node: &Node, key: &CreateKeyResponse) {
    let path = format!("/v1/admin/namespaces/shop/keys/{}", key.id);
    node.admin(Method::DELETE, &path, None).await.expect(200);
}
