//! Tests of who may use which route, with which credential.

use actix_web::test::TestRequest;
use orama_proto::{ErrorCode, Scope};

use super::{send, with_key};
use crate::gateway::routes::{Policy, ROUTES};

/// Who sends a request to the host of the namespace `shop`.
#[derive(Debug, Clone, Copy)]
enum Caller {
    Anonymous,
    WrongCredential,
    EndUser(&'static str),
    OtherNamespace,
    Key(Scope),
    TokenOfKey(Scope),
    Operator,
}

impl Caller {
    fn all() -> Vec<Self> {
        let mut all = vec![
            Self::Anonymous,
            Self::WrongCredential,
            Self::OtherNamespace,
            Self::Operator,
        ];
        all.extend(["user", "bob"].map(Self::EndUser));
        all.extend(Scope::ALL.map(Self::Key));
        all.extend(Scope::ALL.map(Self::TokenOfKey));
        all
    }

    fn credential(self) -> Option<String> {
        Some(match self {
            Self::Anonymous => return None,
            Self::WrongCredential => "wrong".into(),
            Self::EndUser(name) => format!("{name}.jwt.shop"),
            Self::OtherNamespace => "key-other".into(),
            Self::Key(Scope::Admin) => "key-shop".into(),
            Self::TokenOfKey(Scope::Admin) => "owner.jwt.shop".into(),
            Self::Key(scope) => format!("limited-{scope}"),
            Self::TokenOfKey(scope) => format!("key.jwt.limited-{scope}"),
            Self::Operator => "admin".into(),
        })
    }

    /// The status with which a policy rejects this caller, if it does.
    fn rejection(self, policy: Policy) -> Option<u16> {
        let allows_anonymous = matches!(policy, Policy::AnyCredential | Policy::Optional);
        let reject_unless = |allowed: bool, status: u16| (!allowed).then_some(status);
        match (self, policy) {
            (_, Policy::Public) => None,
            (Self::WrongCredential, _) => Some(401),
            (Self::Anonymous, _) => reject_unless(allows_anonymous, 401),
            (Self::Key(_) | Self::OtherNamespace | Self::Operator, Policy::User) => Some(401),
            (Self::OtherNamespace, _) => Some(403),
            (Self::Operator, Policy::OwnerOrAdmin | Policy::Operator(_)) => None,
            (Self::Operator, _) => reject_unless(allows_anonymous || policy == Policy::Admin, 403),
            (Self::EndUser(_), Policy::User | Policy::Topic(_)) => None,
            (Self::EndUser(_), _) => reject_unless(allows_anonymous, 403),
            (_, Policy::Admin | Policy::Operator(_)) => Some(403),
            (_, Policy::AnyCredential) => None,
            (Self::Key(key_scope) | Self::TokenOfKey(key_scope), _) => {
                let has_required_scope = match policy {
                    Policy::Optional => key_scope == Scope::Invoke,
                    Policy::Key(scopes) => scopes.contains(&key_scope),
                    Policy::Topic(scope) => key_scope == scope,
                    _ => false,
                };
                let is_implied = key_scope == Scope::Admin && policy != Policy::Key(&[Scope::Keys]);
                reject_unless(has_required_scope || is_implied, 403)
            }
        }
    }
}

#[actix_web::test]
async fn every_route_enforces_its_policy() {
    for route in ROUTES.iter() {
        let path = route
            .pattern
            .replace("{namespace}", "shop")
            .replace(['{', '}'], "");
        for caller in Caller::all() {
            let mut request = TestRequest::default()
                .method(route.method.clone())
                .uri(&path)
                .insert_header(("host", "ns-shop.example.com"));
            if let Some(text) = caller.credential() {
                request = request.insert_header(("authorization", format!("Bearer {text}")));
            }
            let status = send(request).await.status;
            let rejection = [401, 403, 404, 405].contains(&status).then_some(status);
            let expected = caller.rejection(route.policy);
            assert_eq!(rejection, expected, "{} {path} by {caller:?}", route.method);
        }
    }
}

/// Mirrors "End-user permissions" in docs/guides/authentication.md. Add a new end-user route here and there.
#[test]
fn end_user_tokens_access_only_the_listed_endpoints() {
    let end_user_routes: Vec<&str> = ROUTES
        .iter()
        .filter(|route| matches!(route.policy, Policy::User | Policy::Topic(_)))
        .map(|route| route.operation)
        .collect();
    let expected = [
        "Publish",
        "Subscribe",
        "Presence",
        "PushDevices",
        "RegisterDevice",
        "DeleteDevice",
    ];
    assert_eq!(end_user_routes, expected);
}

#[actix_web::test]
async fn a_credential_from_another_node_is_looked_up_again() {
    let get = async |headers: &[(&'static str, &'static str)]| {
        let request = TestRequest::get().uri("/v1/functions/f");
        let request = headers.iter().fold(request, |r, h| r.insert_header(*h));
        let response = send(request).await;
        (response.status, response.body)
    };
    let known = get(&[("x-api-key", "key-shop")]).await;
    assert_eq!(known.0, 200);
    assert_eq!(get(&[("x-api-key", "new-shop")]).await, known);
    // Both are looked up, and they still have to agree.
    let both = [
        ("x-api-key", "new-shop"),
        ("authorization", "Bearer key-shop"),
    ];
    assert_eq!(get(&both).await, known);
    let both = [
        ("x-api-key", "new-shop"),
        ("authorization", "Bearer key-other"),
    ];
    assert_eq!(get(&both).await.0, 403);
    // A credential that cannot be verified returns 503, not 401.
    assert_eq!(get(&[("x-api-key", "no-leader")]).await.0, 503);
    assert_eq!(get(&[("x-api-key", "wrong")]).await.0, 401);
}

#[actix_web::test]
async fn a_wrong_credential_is_401_with_a_challenge() {
    let request = TestRequest::post()
        .uri("/v1/functions/echo/invoke")
        .insert_header(("x-api-key", "ak_wrong:shop"));
    let response = send(request).await;
    let error = response.error();
    assert_eq!(error.code, ErrorCode::Unauthorized);
    assert!(!error.message.contains("ak_wrong"));
    assert!(response.header("www-authenticate").starts_with("Bearer"));
}

#[actix_web::test]
async fn the_host_must_agree_with_the_credential() {
    let request = || with_key(TestRequest::get().uri("/v1/functions"));
    let response = send(request().insert_header(("host", "ns-shop.example.com:6001"))).await;
    assert_eq!(response.status, 200);
    let response = send(request().insert_header(("host", "ns-other.example.com"))).await;
    assert_eq!(response.error().code, ErrorCode::Forbidden);
    let two = request().insert_header(("x-api-key", "key-other"));
    assert_eq!(send(two).await.error().code, ErrorCode::Forbidden);
}

#[actix_web::test]
async fn namespace_host_routes_to_its_site() {
    let get = async |host: &'static str, path: &str| {
        let request = TestRequest::get().uri(path).insert_header(("host", host));
        let response = send(request).await;
        (
            response.status,
            String::from_utf8_lossy(&response.body).into_owned(),
        )
    };
    let (status, body) = get("ns-shop.example.com:80", "/items/7").await;
    assert!(status == 200 && body.contains("shop"), "{status} {body}");
    assert_eq!(get("example.com", "/items/7").await.0, 404);
    assert_eq!(get("ns-shop.example.com", "/health").await.0, 200);
}
