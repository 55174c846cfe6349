//! The S3 client's settings and retries, against a mock service.

use orama_tests::Node;

use super::mock_s3::{Fault, MockS3, WEB_IDENTITY};
use super::{operator, upload};

const LOCATION: &str = "s3://backups/orama";

/// Fails the first `count` requests that begin with `request`.
fn fail_first(
    mut count: u32,
    request: &'static str,
    fault: Fault,
) -> impl FnMut(&str) -> Option<Fault> {
    move |line| {
        count = count.checked_sub(1).filter(|_| line.starts_with(request))?;
        Some(fault)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_client_uses_the_standard_aws_settings() {
    let s3 = MockS3::start();
    let node = Node::start().await;
    let list = ["backup", "list", LOCATION];
    let rejected = s3.for_cli(operator(&node)).run(&list).await.expect_code(1);
    assert!(
        rejected.stderr.contains("no S3 credentials"),
        "{rejected:?}"
    );
    assert_eq!(s3.last_head(), "");

    // A profile, over HTTPS with a private CA.
    let orama = s3.for_cli(operator(&node)).env("AWS_PROFILE", "nightly");
    let aws = orama.home().join(".aws");
    std::fs::create_dir(&aws).unwrap();
    let keys = "[nightly]\naws_access_key_id = key-of-profile\naws_secret_access_key = secret\n";
    std::fs::write(aws.join("credentials"), keys).unwrap();
    std::fs::write(
        aws.join("config"),
        "[profile nightly]\nregion = eu-west-3\n",
    )
    .unwrap();
    orama.ok(&["backup", LOCATION]).await;
    let head = s3.last_head();
    assert!(
        head.contains("Credential=key-of-profile/") && head.contains("/eu-west-3/s3/"),
        "{head}"
    );

    // Plain HTTP, for which the CA is not needed.
    let orama = orama
        .env("AWS_ENDPOINT_URL_S3", s3.url("http"))
        .env("AWS_CA_BUNDLE", "");
    orama.ok(&list).await;

    // The variables that EKS injects for IRSA.
    let token = node.scratch().join("token");
    let orama = s3
        .for_cli(operator(&node))
        .env("AWS_ROLE_ARN", "role")
        .env("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap());
    std::fs::write(&token, WEB_IDENTITY).unwrap();
    orama.ok(&list).await;
    let head = s3.last_head();
    assert!(
        head.contains("Credential=key-of-role/") && head.contains("x-amz-security-token: session"),
        "{head}"
    );
    std::fs::write(&token, "rejected-token").unwrap();
    let rejected = orama.run(&list).await.expect_code(1);
    assert!(
        rejected.stderr.contains("403") && !rejected.all().contains("rejected-token"),
        "{rejected:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_retried_and_a_failed_upload_publishes_nothing() {
    let s3 = MockS3::start();
    let node = Node::start().await;
    node.tenant("blog").await;
    let shop = node.tenant("shop").await;
    let orama = s3
        .for_cli(operator(&node))
        .env("AWS_ACCESS_KEY_ID", "key")
        .env("AWS_SECRET_ACCESS_KEY", "secret")
        .env("AWS_TIMEOUT", "2s");
    s3.fail(fail_first(1, "PUT /backups/orama/pieces/", Fault::Stall));
    assert_eq!(orama.json(&["backup", LOCATION]).await["namespaces"], 2);

    // One upload fails with an error that is not retried, while later uploads would succeed.
    upload(&shop, "new.txt", b"new".to_vec()).await;
    s3.fail(fail_first(
        1,
        "PUT /backups/orama/pieces/",
        Fault::Status(403),
    ));
    let failed = orama.run(&["backup", LOCATION]).await.expect_code(1);
    assert!(failed.stderr.contains("403"), "{failed:?}");
    assert_eq!(
        orama.json(&["backup", "verify", LOCATION]).await["backups"],
        1
    );

    // Fail 11 times, to check that the S3 client's default limit of 10 retries was raised.
    s3.fail(fail_first(
        11,
        "PUT /backups/orama/backups/",
        Fault::Status(503),
    ));
    orama.ok(&["backup", LOCATION]).await;

    s3.fail(fail_first(1, "DELETE /backups/", Fault::Stall));
    orama
        .ok(&["backup", "prune", LOCATION, "--keep", "1"])
        .await;
    assert_eq!(
        orama.json(&["backup", "verify", LOCATION]).await["backups"],
        1
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn folder_markers_an_umlaut_and_a_request_timeout_do_no_harm() {
    let location = "s3://backups/büro";
    let s3 = MockS3::start();
    let node = Node::start().await;
    node.tenant("shop").await;
    let orama = s3
        .for_cli(operator(&node))
        .env("AWS_ACCESS_KEY_ID", "key")
        .env("AWS_SECRET_ACCESS_KEY", "secret");
    for marker in ["büro/", "büro/backups/", "büro/pieces/", "büro/pieces/00/"] {
        s3.with_objects(|objects| objects.insert(marker.into(), Vec::new()));
    }
    s3.fail(fail_first(1, "PUT ", Fault::RequestTimeout));
    orama.ok(&["backup", location]).await;
    orama.ok(&["backup", location]).await;
    orama
        .ok(&["backup", "prune", location, "--keep", "1"])
        .await;
    let verify = ["backup", "verify", location];
    assert_eq!(orama.json(&verify).await["backups"], 1);

    // Earlier releases stored the prefix percent-encoded.
    s3.with_objects(|objects| {
        for (key, bytes) in std::mem::take(objects) {
            let name = key.strip_prefix("büro/").unwrap();
            objects.insert(format!("b%C3%BCro/{name}"), bytes);
        }
        objects.remove("b%C3%BCro/orama-backup").unwrap();
    });
    orama.ok(&["backup", location]).await;
    assert_eq!(orama.json(&verify).await["backups"], 2);
}
