//! `--public-addr` serves everything but the admin API.

use std::net::SocketAddr;

use orama_tests::{Node, raw};

async fn status(address: SocketAddr, target: &str, credential: &str) -> u16 {
    let request = format!(
        "GET {target} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {credential}\r\nconnection: close\r\n\r\n"
    );
    raw::exchange(address, request.as_bytes())
        .await
        .expect(target)
        .status
}

#[tokio::test(flavor = "multi_thread")]
async fn no_spelling_of_a_path_reaches_the_admin_api() {
    let node = Node::builder()
        .env("ORAMA_PUBLIC_ADDR", "127.0.0.1:0")
        .env("ORAMA_LOG", "info")
        .start()
        .await;
    let log = node.log();
    let (_, rest) = log.split_once("without the admin API on ").unwrap();
    let public = rest
        .split(['"', ' ', '\n'])
        .next()
        .unwrap()
        .parse()
        .unwrap();
    let tenant = node.tenant("shop").await;
    assert_eq!(
        status(public, "/v1/functions", &tenant.credential).await,
        200
    );
    assert_eq!(
        status(public, "/v1/admin/namespaces", node.admin_token()).await,
        403
    );
    for target in [
        "/v1/audit",
        "/v1/admin/namespaces/",
        "/v1/%61dmin/namespaces",
        "//v1//admin/namespaces",
        "/v1/x/../admin/namespaces",
        "/V1/ADMIN/namespaces",
        "http://localhost/v1/admin/namespaces",
    ] {
        assert!(
            matches!(
                status(public, target, node.admin_token()).await,
                400 | 403 | 404
            ),
            "{target}"
        );
    }
}
