//! Functions that authenticate their callers themselves.

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Node, Tenant, guests, http_client};
use serde_json::{Value, json};

const SCRIPT: &str = r#"
import { caller, issueToken } from "orama";
export default {
  async fetch({ url, headers }) {
    if (url.endsWith("/token")) return Response.json(await issueToken("ada"));
    return Response.json([headers.get("authorization"), headers.get("x-api-key"), caller().subject ?? null]);
  },
}"#;

async fn send(tenant: &Tenant, path: &str, headers: &[(&str, &str)]) -> (u16, Value) {
    let mut request = http_client().post(format!("{}{path}", tenant.url()));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let response = request.send().await.unwrap();
    (response.status().as_u16(), response.json().await.unwrap())
}

pub async fn functions_get_their_headers_and_no_platform_credential(node: &Node, tenant: &Tenant) {
    let module = guests::script(SCRIPT);
    let with_own_auth = || Deploy::new("own", &module).metadata("own_auth", json!(true));
    let private = tenant.try_deploy(with_own_auth()).await;
    private.expect_error(ErrorCode::ValidationFailed, &["own_auth", "public"]);
    tenant.deploy(with_own_auth().public()).await;
    tenant.deploy(Deploy::new("plain", &module).public()).await;

    let path = "/v1/invoke/shop/own";
    for value in [
        "Bearer a.b.c",
        "Bearer secret",
        "Basic YWRhOnB3",
        "Digest a=\"b\", c=d",
    ] {
        let headers = [("authorization", value), ("x-api-key", "mine")];
        for path in [path, "/v1/functions/own/invoke?namespace=shop"] {
            assert_eq!(
                send(tenant, path, &headers).await,
                (200, json!([value, "mine", null]))
            );
        }
        assert_eq!(send(tenant, "/v1/invoke/shop/plain", &headers).await.0, 401);
        assert_eq!(
            send(tenant, "/v1/functions/own/disable?namespace=shop", &headers)
                .await
                .0,
            401
        );
    }

    let (_, token) = send(tenant, "/v1/invoke/shop/own/token", &[]).await;
    let token = format!("Bearer {}", token.as_str().unwrap());
    let both_headers = [("authorization", token.as_str()), ("x-api-key", "mine")];
    assert_eq!(
        send(tenant, path, &both_headers).await,
        (200, json!([null, "mine", "ada"]))
    );

    let other = node.tenant("other").await;
    let forged = format!("{token}A");
    let admin = node.admin_token().to_owned();
    for secret in [&tenant.credential, &other.credential, &admin, &forged] {
        for name in ["authorization", "x-api-key"] {
            let (status, received) = send(tenant, path, &[(name, secret)]).await;
            assert_eq!(
                (status, &received[0], &received[1]),
                (200, &Value::Null, &Value::Null)
            );
        }
        let basic = http_client()
            .get(format!("{}{path}", tenant.url()))
            .basic_auth("me", Some(secret))
            .send()
            .await
            .unwrap();
        assert_eq!(
            basic.json::<Value>().await.unwrap(),
            json!([null, null, null])
        );
    }
}
