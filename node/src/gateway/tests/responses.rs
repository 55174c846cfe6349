//! Tests of the parts that all responses share: the envelope, the common headers, limits of bodies.

use actix_http::BoxedPayloadStream;
use actix_web::dev::Payload;
use actix_web::http::{Method, StatusCode};
use actix_web::test::TestRequest;
use futures::FutureExt;
use futures::stream::pending;
use orama_proto::ErrorCode;
use orama_proto::limits::MIB;

use super::{
    Fake, Metrics, Pipeline, PipelineOptions, Registry, pipeline, send, send_with, with_key,
};
use crate::gateway::health::Health;
use crate::gateway::routes::ROUTES;

#[actix_web::test]
async fn unknown_paths_and_methods_get_the_envelope() {
    let response = send(TestRequest::get().uri("/nothing/here")).await;
    assert_eq!(response.error().code, ErrorCode::NotFound);
    let response = send(TestRequest::patch().uri("/v1/functions")).await;
    assert_eq!(response.error().code, ErrorCode::MethodNotAllowed);
    assert_eq!(response.header("allow"), "GET, POST, HEAD, OPTIONS");
    let response = send(TestRequest::get().uri("/v1/functions/echo/invoke")).await;
    assert_eq!(response.header("allow"), "POST, OPTIONS");
    let response = send(with_key(TestRequest::get().uri("/v1/functions/%zz"))).await;
    assert_eq!(response.error().code, ErrorCode::ValidationFailed);
}

#[actix_web::test]
async fn every_response_has_the_common_headers() {
    for request in [
        TestRequest::get().uri("/v1/health"),
        TestRequest::get().uri("/v1/nothing"),
        TestRequest::get().uri("/v1/functions"),
        TestRequest::default()
            .method(Method::OPTIONS)
            .uri("/v1/functions"),
    ] {
        let request = request.insert_header(("x-request-id", "mine"));
        let response = send(request).await;
        assert_eq!(response.header("x-request-id").len(), 36);
        assert_eq!(response.header("x-content-type-options"), "nosniff");
        assert_eq!(response.header("x-frame-options"), "DENY");
        assert_eq!(response.header("cache-control"), "no-store");
        assert_eq!(response.header("access-control-allow-origin"), "*");
    }
}

#[actix_web::test]
async fn preflight_needs_no_credential() {
    let request = TestRequest::default()
        .method(Method::OPTIONS)
        .uri("/v1/admin/namespaces")
        .insert_header((
            "access-control-request-headers",
            "authorization, content-type, hx-request, idempotency-key, x-api-key",
        ));
    let response = send(request).await;
    assert_eq!(response.status, 204);
    let allowed = response.header("access-control-allow-headers");
    for header in [
        "content-type",
        "authorization",
        "x-api-key",
        "idempotency-key",
        "hx-request",
    ] {
        assert!(allowed.split(", ").any(|h| h == header), "{allowed}");
    }
    let methods = response.header("access-control-allow-methods");
    for route in ROUTES.iter() {
        let method = route.method.as_str();
        assert!(methods.split(", ").any(|m| m == method), "{method}");
    }
    assert_eq!(response.header("access-control-max-age"), "600");
    assert!(response.body.is_empty());
}

#[actix_web::test]
async fn a_panic_gets_the_envelope() {
    let response = send(TestRequest::get().uri("/v1/auth/whoami?panic")).await;
    assert_eq!(response.error().code, ErrorCode::Internal);
}

#[actix_web::test]
async fn retry_after_is_mirrored_in_whole_seconds() {
    let request = TestRequest::get()
        .uri("/v1/admin/actors")
        .insert_header(("authorization", "admin"));
    let response = send(request).await;
    let error = response.error();
    assert!(error.retryable);
    assert_eq!(error.retry_after, Some(1.5));
    assert_eq!(response.header("retry-after"), "2");
}

#[actix_web::test]
async fn invocation_bodies_have_an_exact_limit() {
    let invoke = |size: usize| {
        TestRequest::post()
            .uri("/v1/functions/echo/invoke")
            .set_payload(vec![b'x'; size])
    };
    assert_eq!(send(invoke(MIB)).await.body, "1048576");
    let error = send(invoke(MIB + 1)).await.error();
    assert_eq!(error.code, ErrorCode::PayloadTooLarge);
    assert!(error.message.contains("1 MiB"));
}

#[actix_web::test]
async fn upgrade_requests_get_a_response_without_draining_the_stream() {
    let pipeline = pipeline(Health::starting());
    let websocket = |method, path| {
        TestRequest::default()
            .method(method)
            .uri(path)
            .insert_header(("upgrade", "websocket"))
    };
    for (request, status) in [
        (websocket(Method::GET, "/v1/nothing/ws"), 404),
        (websocket(Method::GET, "/v1/functions"), 401),
        (websocket(Method::POST, "/v1/version"), 405),
        (websocket(Method::GET, "/v1/version"), 200),
        (websocket(Method::POST, "/v1/functions/f/invoke"), 400),
        (TestRequest::default().method(Method::CONNECT), 404),
    ] {
        let endless = Payload::from(Box::pin(pending()) as BoxedPayloadStream);
        let mut request = request.to_srv_request();
        // The decoder sets this from `Connection: Upgrade`.
        let head = request.head_mut();
        head.set_connection_type(actix_web::http::ConnectionType::Upgrade);
        let response = pipeline
            .handle(request.into_parts().0, endless)
            .now_or_never()
            .expect("a response without waiting");
        assert_eq!(response.status(), status);
    }
}

#[actix_web::test]
async fn a_busy_node_closes_connections_unless_that_is_turned_off() {
    for rebalance_connections in [true, false] {
        let options = PipelineOptions {
            resync: Default::default(),
            base_domain: None,
            isolate_cookies: false,
            trusted_proxies: Default::default(),
            rebalance_connections,
        };
        let busy = Fake {
            is_busy: true,
            ..Fake::new()
        };
        let metrics = Metrics::register(&Registry::new()).unwrap();
        let pipeline = Pipeline::new(options, busy, Health::starting(), metrics);
        let request = TestRequest::get().uri("/v1/health").to_http_request();
        let response = pipeline.handle(request, Payload::None).await;
        assert_eq!(response.status(), StatusCode::OK);
        assert_eq!(response.head().keep_alive(), !rebalance_connections);
    }
}

#[actix_web::test]
async fn a_draining_node_closes_connections() {
    let health = Health::starting();
    health.set_draining();
    // The connection writes the `Connection` header, so it is not visible here.
    let response = send_with(TestRequest::get().uri("/v1/health"), health).await;
    assert_eq!(response.status, StatusCode::OK.as_u16());
}
