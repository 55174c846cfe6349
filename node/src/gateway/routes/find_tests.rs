//! Tests of route matching.

use super::find::SEGMENTS_MAX;
use super::*;

fn operation(method: &Method, path: &str) -> Option<(&'static str, Vec<String>)> {
    match Table::new().find(method, path) {
        RouteMatch::Route(index, captures) => Some((ROUTES[index].operation, captures.unwrap())),
        _ => None,
    }
}

fn allow(method: &Method, path: &str) -> Option<String> {
    match Table::new().find(method, path) {
        RouteMatch::Method(_, allow) => Some(allow),
        _ => None,
    }
}

#[test]
fn every_route_is_reached_by_its_own_pattern() {
    // Site routes are selected by host name.
    for route in ROUTES.iter().filter(|r| r.operation != "Site") {
        let path = route
            .pattern
            .replace("{function}", "echo")
            .replace("{namespace}", "default")
            .replace("{secret}", "KEY")
            .replace("{id}", "k1")
            .replace("{node}", "n1")
            .replace("{group}", "data-1")
            .replace("{key}", "r1");
        assert!(path.split('/').skip(1).count() <= SEGMENTS_MAX, "{path}");
        let found = operation(route.method, &path).map(|f| f.0);
        assert_eq!(found, Some(route.operation), "{path}");
    }
}

#[test]
fn secret_named_invoke_matches_the_secret_route() {
    let path = "/v1/functions/secrets/invoke";
    assert_eq!(
        operation(DELETE, path),
        Some(("DeleteSecret", vec!["invoke".into()]))
    );
    assert_eq!(allow(POST, path).as_deref(), Some("DELETE, OPTIONS"));
    assert_eq!(
        allow(DELETE, "/v1/functions/secrets").as_deref(),
        Some("GET, PUT, HEAD, OPTIONS")
    );
}

#[test]
fn admin_routes_require_an_operator() {
    let is_admin = |r: &&Route| r.pattern.starts_with("/v1/admin/");
    assert!(ROUTES.iter().filter(is_admin).count() > 10);
    for route in ROUTES.iter().filter(is_admin) {
        let needs_operator = matches!(route.policy, Policy::Admin | Policy::Operator(_));
        assert!(needs_operator, "{}", route.pattern);
    }
}

#[test]
fn only_whole_paths_match() {
    for path in [
        "/",
        "",
        "/v1",
        "/v1/functions/",
        "/v1/functions//invoke",
        "/v1/functions/a/frames",
        "/v1/functions/a/invoke/",
        "/v1/functions/a/invoke/b/c/d/e",
        "/V1/health",
        "//health",
    ] {
        assert!(
            matches!(Table::new().find(GET, path), RouteMatch::Nothing),
            "{path}"
        );
    }
    assert_eq!(
        operation(&Method::HEAD, "/health").map(|f| f.0),
        Some("Health")
    );
}

#[test]
fn captures_are_decoded_once() {
    let found = operation(POST, "/v1/functions/a%252Fb%40/invoke");
    assert_eq!(found, Some(("Invoke", vec!["a%2Fb@".into()])));
    for bad in [
        "/v1/functions/a%2/invoke",
        "/v1/functions/a%zz/invoke",
        "/v1/functions/%ff/invoke",
    ] {
        assert!(
            matches!(Table::new().find(POST, bad), RouteMatch::Route(_, Err(_))),
            "{bad}"
        );
    }
}

#[test]
fn paths_below_a_function_invoke_it() {
    let captures = || vec!["shop".to_owned(), "page".to_owned()];
    for path in [
        "/v1/invoke/shop/page",
        "/v1/invoke/shop/page/",
        "/v1/invoke/shop/page/items/7",
        "/v1/invoke/shop/page/a//b/c/d/e/f/g/%2e%2e/%zz",
    ] {
        for method in [GET, POST, PUT, DELETE, &Method::PATCH, &Method::HEAD] {
            let found = operation(method, path);
            assert_eq!(found, Some(("InvokeIn", captures())), "{path}");
        }
    }
    assert!(matches!(
        Table::new().find(GET, "/v1/invoke/shop"),
        RouteMatch::Nothing
    ));
    let RouteMatch::Route(index, _) = Table::new().site(&Method::PATCH) else {
        panic!("a site takes every method");
    };
    assert_eq!(ROUTES[index].operation, "Site");
}

#[test]
fn aliases_share_their_audit_action_and_limit_class() {
    let rules = |route: &Route| (route.audit, route.limit_class, route.kind);
    for route in ROUTES.iter() {
        let first = ROUTES.iter().find(|r| r.operation == route.operation);
        assert_eq!(rules(route), rules(first.unwrap()), "{}", route.pattern);
    }
}
