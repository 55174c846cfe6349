//! Tests every route with every combination of an operator's scopes.

use actix_web::test::TestRequest;
use orama_proto::ErrorCode;

use super::{Response, send};
use crate::gateway::routes::{Policy, ROUTES, Route};

/// The routes that the scope `read` opens. None of them may return a tenant's data or change anything.
const READ: &[&str] = &[
    "GET /v1/admin/actors",
    "GET /v1/admin/affected",
    "GET /v1/admin/cluster",
    "GET /v1/admin/cluster/groups/{group}/databases",
    "GET /v1/admin/domains",
    "GET /v1/admin/keys",
    "GET /v1/admin/limits",
    "GET /v1/admin/master-key",
    "GET /v1/admin/namespaces",
    "GET /v1/admin/namespaces/{namespace}/keys",
    "GET /v1/admin/namespaces/{namespace}/limits",
    "GET /v1/admin/operators",
    "GET /v1/admin/signing-keys",
    "GET /v1/admin/stats",
    "GET /v1/admin/usage",
    "GET /v1/admin/usage/{month}",
    "GET /v1/admin/warnings",
];

/// The routes that the scope `backup` opens: exactly those that `orama backup` calls.
const BACKUP: &[&str] = &[
    "GET /v1/admin/backup/keys",
    "GET /v1/admin/backup/modules/{cid}",
    "GET /v1/admin/backup/namespaces/{namespace}",
    "GET /v1/admin/backup/namespaces/{namespace}/database",
    "GET /v1/admin/backup/namespaces/{namespace}/files",
    "GET /v1/admin/backup/namespaces/{namespace}/files/{cid}",
    "GET /v1/admin/backup/platform",
    "GET /v1/admin/namespaces",
    "PUT /v1/admin/cluster/groups/data-1/registers/last-backup",
];

fn name(route: &Route) -> String {
    format!("{} {}", route.method, route.pattern)
}

async fn send_as(credential: &str, route: &Route) -> Response {
    let path = route.pattern.replace("{namespace}", "shop");
    let request = TestRequest::default()
        .method(route.method.clone())
        .uri(&path.replace(['{', '}'], ""))
        .insert_header(("host", "ns-shop.example.com"))
        .insert_header(("authorization", format!("Bearer {credential}")));
    send(request).await
}

#[test]
fn the_listed_routes_exist() {
    for listed in READ.iter().chain(BACKUP) {
        assert!(
            ROUTES.iter().any(|route| name(route) == *listed),
            "{listed}"
        );
    }
}

#[actix_web::test]
async fn read_and_backup_open_only_the_listed_routes() {
    for (credential, opened) in [
        ("operator-read", READ.to_vec()),
        ("operator-backup", BACKUP.to_vec()),
        ("operator-read-backup", [READ, BACKUP].concat()),
    ] {
        for route in ROUTES.iter() {
            let name = name(route);
            let response = send_as(credential, route).await;
            if opened.contains(&name.as_str()) {
                // The fake backend responds to one route with 429.
                let status = response.status;
                assert!([200, 429].contains(&status), "{name} by {credential}");
            } else if matches!(route.policy, Policy::Public | Policy::AnyCredential) {
                let has_no_privileges = response.body.starts_with(b"\"Anonymous ");
                assert!(has_no_privileges, "{name} by {credential}");
            } else {
                assert_eq!(response.status, 403, "{name} by {credential}");
                assert_eq!(response.error().code, ErrorCode::Forbidden);
            }
        }
    }
}

#[actix_web::test]
async fn the_scope_admin_equals_the_admin_token() {
    for route in ROUTES.iter() {
        let expected = send_as("admin", route).await;
        for credential in [
            "operator-admin",
            "operator-admin-read",
            "operator-admin-backup",
            "operator-admin-read-backup",
        ] {
            let name = name(route);
            let response = send_as(credential, route).await;
            assert_eq!(response.status, expected.status, "{name} by {credential}");
            if response.status == 200 {
                // The body shows the principal that the handler gets.
                assert_eq!(response.body, expected.body, "{name} by {credential}");
            }
        }
    }
}

#[actix_web::test]
async fn no_operator_reaches_durable_objects() {
    let is_of_objects = |route: &&Route| route.pattern.starts_with("/v1/durable-objects/");
    let routes: Vec<&Route> = ROUTES.iter().filter(is_of_objects).collect();
    assert!(!routes.is_empty());
    for route in routes {
        assert_eq!(send_as("admin", route).await.status, 403, "{}", name(route));
    }
}

#[actix_web::test]
async fn a_rejection_names_the_missing_scope() {
    let request = TestRequest::get()
        .uri("/v1/admin/backup/keys")
        .insert_header(("x-api-key", "operator-read"));
    assert_eq!(
        send(request).await.error().message,
        "this needs an operator with the scope backup or admin; this operator has read"
    );
}
