use orama_proto::function::FunctionSpec;

use super::*;
use crate::runtime::tests::version;

fn scope<'a>(function: &'a FunctionVersion, principal: &'a Principal, host: &str) -> Scope<'a> {
    let request = json!({"host": host, "prefix": "/v1/invoke/tenant/echo", "headers": {}});
    Scope {
        function,
        is_stable: true,
        principal,
        hides_caller: false,
        is_from_client: true,
        request: Some(serde_json::from_value(request).unwrap()),
    }
}

fn head(line: &serde_json::Value) -> Head {
    Head::parse(format!("{line}\nthe body").as_bytes())
}

#[test]
fn an_older_runtime_shares_nothing_between_functions_or_callers() {
    let function = version(FunctionSpec::default());
    let mut other_function = function.clone();
    other_function.function_id = "other".into();
    let writer = scope(&function, &Principal::Admin, "shop.example");
    let page = head(&json!({"status": 200, "headers": {"cache-control": ["max-age=60"]}}));
    assert_eq!(writer.audience(&page), Some(Audience::SameCaller));

    let can_read = |reader: &Scope<'_>, audience| {
        let keys = Audience::ALL.map(|it| reader.key("hash", &Head::parse(b""), it));
        keys.contains(&writer.key("hash", &page, audience))
    };
    let anonymous = scope(&function, &Principal::Anonymous, "shop.example");
    let neighbour = scope(&other_function, &Principal::Admin, "shop.example");
    assert!(can_read(&writer, Audience::SameCaller));
    assert!(!can_read(&anonymous, Audience::SameCaller));
    assert!(can_read(&anonymous, Audience::Everyone));
    assert!(!can_read(&neighbour, Audience::Everyone));
}

#[test]
fn only_a_whole_directive_shares_an_authenticated_response() {
    let function = version(FunctionSpec::default());
    let scope = scope(&function, &Principal::Admin, "shop.example");
    for (control, expected) in [
        ("max-age=60, PUBLIC", Some(Audience::Everyone)),
        ("s-maxage=60", Some(Audience::Everyone)),
        ("max-age=60, non-public", None),
        ("max-age=60, note=public", None),
    ] {
        let page = json!({"host": "shop.example", "headers": {"cache-control": [control]}});
        assert_eq!(scope.audience(&head(&page)), expected, "{control}");
    }
}

#[test]
fn the_spelling_of_the_host_does_not_make_a_url_explicit() {
    let function = version(FunctionSpec::default());
    for (host, in_key, expected) in [
        ("SHOP.example:8443", "shop.example", true),
        ("[::1]:80", "[::1]", true),
        ("", "function", true),
        ("not a host", "cache.example", true),
        ("shop.example", "cache.example", false),
    ] {
        let scope = scope(&function, &Principal::Anonymous, host);
        let is_own = scope.may_be_own_url(&head(&json!({"host": in_key})));
        assert_eq!(is_own, expected, "{host}");
    }
}

#[test]
fn page_that_varies_by_cookie_is_not_stored_where_cookies_may_be_missing() {
    let function = version(FunctionSpec::default());
    let head = Head::parse(br#"{"host":"cache.example","headers":{"vary":["Cookie"]}}"#);
    let mut scope = scope(&function, &Principal::Anonymous, "shop.example");
    assert_eq!(scope.audience(&head), Some(Audience::SameCookies));
    scope.is_from_client = false;
    assert_eq!(scope.audience(&head), None);
}
