//! `POST /v1/objects/values`.

use orama_proto::limits::{OBJECT_BATCH_MAX, OBJECT_BATCH_MAX_BYTES, OBJECT_STORE_MAX_BYTES};

use super::*;

fn object(key: &str, value: &[u8]) -> Value {
    json!({"key": key, "value_base64": STANDARD.encode(value)})
}

async fn put_all(tenant: &Tenant, store: &str, objects: Vec<Value>) -> Reply {
    let path = format!("/v1/objects/values?store={store}");
    let body = json!({ "objects": objects });
    tenant.json(Method::POST, &path, &body).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_replaces_keys_as_single_writes_do() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    put(&shop, "file", &[1; LARGE]).await.expect(200);
    let alone = put(&shop, "alone", b"\0\xff").await.expect(200).json();
    let objects = [("file", &b"old"[..]), ("file", b"\0\xff"), ("", b"")];
    let objects = objects.map(|(key, value)| object(key, value)).into();
    let stored = put_all(&shop, "r2:data", objects).await.expect(200);
    assert_eq!(stored.json(), json!({"stored": 3}));
    assert_eq!(get(&shop, "file").await.unwrap(), b"\0\xff");
    assert_eq!(get(&shop, "").await.unwrap(), b"");
    assert_eq!(used(&shop).await, 0);
    let listed = shop.get("/v1/objects/keys?store=r2:data&prefix=file").await;
    assert_eq!(listed.json()["objects"][0]["etag"], alone["etag"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_largest_batch_is_stored_and_an_invalid_one_changes_nothing() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    // The store's name and each key are in two statements.
    let store = format!("{:a<OBJECT_STORE_MAX_BYTES$}", "r2:");
    let width = OBJECT_BATCH_MAX_BYTES / OBJECT_BATCH_MAX;
    let largest = (0..OBJECT_BATCH_MAX).map(|key| object(&format!("{key:0width$}"), b""));
    put_all(&shop, &store, largest.collect()).await.expect(200);

    let valid = object("valid", b"1");
    for (others, words) in [
        (vec![object("a", &[0; LARGE])], "objects[1]"),
        (vec![object("a", &[0; 60_000]); 5], "objects[5]"),
        (vec![object("a", b""); OBJECT_BATCH_MAX], "1 to 500"),
        (vec![object(&"k".repeat(1025), b"")], "the key"),
        (vec![json!({"key": "a", "value_base64": "?"})], "base64"),
        (
            vec![json!({"key": "a", "value_base64": "", "metadata": "["})],
            "metadata",
        ),
        (vec![json!({"key": "a", "value": ""})], "value"),
    ] {
        let objects = [vec![valid.clone()], others].concat();
        let reply = put_all(&shop, "r2:data", objects).await.expect(400);
        assert!(reply.text().contains(words), "{reply:?}");
    }
    put_all(&shop, "uploads:data", vec![valid])
        .await
        .expect(400);
    assert_eq!(get(&shop, "valid").await, None);
}
