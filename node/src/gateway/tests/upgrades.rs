//! Who the caller of a WebSocket upgrade is.

use actix_web::dev::Payload;
use actix_web::http::ConnectionType;

use super::*;

/// The status, and the credential that the socket would watch. The function `own` has `own_auth`.
async fn upgrade(target: &str, authorization: Option<&str>) -> (u16, Option<String>) {
    let mut request = TestRequest::get()
        .uri(&format!("/v1/invoke/shop/{target}"))
        .insert_header(("upgrade", "websocket"));
    if let Some(value) = authorization {
        request = request.insert_header(("authorization", value));
    }
    let mut request = request.to_srv_request();
    let head = request.head_mut();
    head.set_connection_type(ConnectionType::Upgrade);
    let pipeline = pipeline(Health::starting());
    let response = pipeline.handle(request.into_parts().0, Payload::None).await;
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body()).await.unwrap();
    (status, serde_json::from_slice(&body).unwrap_or_default())
}

#[actix_web::test]
async fn an_upgrade_takes_its_credential_from_the_query_or_a_header() {
    let key = Some("key-shop");
    for (target, authorization, status, credential) in [
        ("f", None, 200, None),
        ("f?api_key=key-shop", None, 200, key),
        ("f/room?jwt=new-shop", None, 200, Some("new-shop")),
        ("f", key, 200, key),
        ("f?token=mine", key, 401, None),
        ("f?token=", None, 401, None),
        ("own?token=mine", None, 200, None),
        ("own?token=", None, 200, None),
        ("own?token=%ff", None, 200, None),
        ("own?token=no-leader", None, 200, None),
        ("own?token=mine", key, 200, key),
        ("own?token=mine&jwt=key-shop", Some("Basic abc"), 200, key),
    ] {
        let expected = (status, credential.map(str::to_owned));
        assert_eq!(upgrade(target, authorization).await, expected, "{target}");
    }
}

#[actix_web::test]
async fn the_query_of_other_requests_has_no_credential() {
    let response = send(TestRequest::get().uri("/v1/invoke/shop/f?token=mine")).await;
    assert_eq!(response.status, 200);
}
