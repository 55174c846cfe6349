//! The audit log on one node: what is recorded, who may read it, and that it outlives crashes and restores.

use std::time::Duration;

use orama_proto::audit::{AuditEvent, AuditPage};
use orama_proto::error::ErrorCode;
use orama_tests::{Deploy, Node, Orama, PATIENCE, Tenant, Upstream, guests};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// A marker that is used as a secret and as user data. No audit record may contain it.
const HIDDEN: &str = "hidden-7f3a";
const BACKUP_KEY: &str = "BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=";

/// The audit records that match a query, oldest first.
async fn records(reader: &Tenant, query: &str) -> Vec<AuditEvent> {
    let reply = reader.get(&format!("/v1/audit?limit=200&{query}")).await;
    let page: AuditPage = reply.expect(200).parse();
    page.events.into_iter().rev().collect()
}

fn summaries(records: &[AuditEvent]) -> Vec<String> {
    let words = |record: &AuditEvent| {
        let words = [&*record.action, &*record.resource, &*record.error];
        let non_empty: Vec<_> = words.into_iter().filter(|word| !word.is_empty()).collect();
        non_empty.join(" ")
    };
    records.iter().map(words).collect()
}

/// Creates an API key, and returns its id and a client that uses it.
async fn new_key(node: &Node, tenant: &Tenant, body: Value) -> (String, Tenant) {
    let path = format!("/v1/admin/namespaces/{}/keys", tenant.namespace);
    let created = node
        .admin(Method::POST, &path, Some(body))
        .await
        .expect(201)
        .json();
    let client = tenant.with_credential(created["api_key"].as_str().unwrap());
    (created["id"].as_str().unwrap().to_owned(), client)
}

fn operator_cli(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", BACKUP_KEY)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_route_records_its_actor_and_resource_and_nothing_secret() {
    let node = Node::builder()
        .env("ORAMA_EGRESS_ALLOW", "127.0.0.1")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    let operator = shop.with_credential(node.admin_token());
    let (id, ci) = new_key(&node, &shop, json!({"label": "ci"})).await;
    let (spare_key_id, _) = new_key(&node, &shop, json!({})).await;
    let module = guests::constant("hi");
    let greet = ci.deploy(Deploy::new("greet", &module).env("A", HIDDEN));
    let cid = greet.await.wasm_cid;
    let deployed = &records(&shop, "action=function").await[0];
    assert_eq!((&*deployed.actor, &*deployed.actor_label), (&*id, "ci"));
    assert!(deployed.metadata.contains(r#""version":"1""#));

    let function = |name| json!({"metadata": {"name": name}, "wasm_cid": cid});
    let key = json!({"kty": "EC", "crv": "P-256", "x": "A".repeat(43), "y": "A".repeat(43)});
    let provider = Upstream::start(move |_| (200, json!({"keys": [key]}).to_string())).await;
    let url = &provider.url;
    let issuer = json!({"name": "corp", "issuer": url, "jwks_uri": url, "audience": "shop"});
    let insert = json!({"sql": "INSERT INTO notes VALUES(?)", "args": [HIDDEN]});
    let create = format!("CREATE TABLE notes(text DEFAULT '{HIDDEN}')");
    let drop_twice = ["DROP TABLE notes", "DROP TABLE notes"];
    let none = Value::Null;
    #[rustfmt::skip]
    let tenant_requests: Vec<(&str, Value, &[&str])> = vec![
        ("POST /v1/deployments", json!({"functions": [function("one"), function("two")]}),
            &["function.deploy one", "function.deploy two"]),
        ("POST /v1/functions/greet/rollback", json!({"version": 1}), &["function.rollback greet"]),
        ("POST /v1/functions/greet/invoke", json!(HIDDEN), &[]),
        ("POST /v1/functions/greet/disable", none.clone(), &["function.disable greet"]),
        ("POST /v1/functions/greet/enable", none.clone(), &["function.enable greet"]),
        ("POST /v1/functions/greet/enable", none.clone(), &[]),
        ("POST /v1/functions/greet/triggers", json!({"topic": "news"}), &["trigger.add greet"]),
        ("DELETE /v1/functions/greet/dead-letters", none.clone(), &["dead_letters.discard greet"]),
        ("DELETE /v1/functions/greet/results", none.clone(), &["results.delete greet"]),
        ("DELETE /v1/logs?function=greet", none.clone(), &["logs.delete function=greet"]),
        ("DELETE /v1/functions/greet", none.clone(), &["function.delete greet"]),
        ("PUT /v1/functions/secrets", json!({"name": "PAY", "value": HIDDEN}), &["secret.set PAY"]),
        ("DELETE /v1/functions/secrets/PAY", none.clone(), &["secret.delete PAY"]),
        ("DELETE /v1/functions/secrets/hidden-7f3a", none.clone(), &["secret.delete NOT_FOUND"]),
        ("PUT /v1/auth/issuers", issuer, &["provider.set corp"]),
        ("DELETE /v1/auth/issuers/corp", none.clone(), &["provider.delete corp"]),
        ("PUT /v1/auth/wallets", json!({"enabled": true, "any_site": true}), &["wallets.set shop"]),
        ("PUT /v1/pubsub/allowed", json!({"pattern": "news"}), &["topic.allow news"]),
        ("DELETE /v1/pubsub/allowed?pattern=news", none.clone(), &["topic.deny news"]),
        ("PUT /v1/push/config", json!({"expo_access_token": HIDDEN}), &["push.set shop"]),
        ("DELETE /v1/push/config", none.clone(), &["push.delete shop"]),
        ("POST /v1/auth/token", none.clone(), &["token.exchange"]),
        ("POST /v1/auth/tokens", json!({"subject": "ann", "custom": {"a": HIDDEN}}), &["token.issue ann"]),
        ("POST /v1/rqlite/create-table", json!({"schema": create}), &["database.schema notes"]),
        ("POST /v1/rqlite/exec", insert, &[]),
        ("POST /v1/rqlite/exec", json!({"sql": "ALTER TABLE notes ADD n"}), &["database.schema notes"]),
        ("POST /v1/rqlite/transaction", json!({"statements": drop_twice}), &["database.schema notes CONFLICT"]),
        ("GET /v1/rqlite/export", none.clone(), &["database.export"]),
        ("POST /v1/rqlite/drop-table", json!({"table": "notes"}), &["database.schema notes"]),
        ("POST /v1/cache/clear", json!({"dmap": "carts"}), &["cache.clear carts"]),
    ];
    let revoke = |key: &str| format!("DELETE /v1/admin/namespaces/shop/keys/{key}");
    let by_id = revoke(&spare_key_id);
    let by_mistake = revoke(&ci.credential);
    let revoked = format!("key.revoke {spare_key_id}");
    let revoked = [revoked.as_str()];
    #[rustfmt::skip]
    let operator_requests: Vec<(&str, Value, &[&str])> = vec![
        (&by_id, none.clone(), &revoked),
        (&by_mistake, none.clone(), &["key.revoke VALIDATION_FAILED"]),
        ("POST /v1/admin/namespaces/shop/tokens", json!({"subject": "bob"}), &["token.issue bob"]),
        ("POST /v1/admin/domains", json!({"domain": "shop.example", "namespace": "shop"}),
            &["domain.add shop.example"]),
        ("DELETE /v1/admin/domains/shop.example", none.clone(), &["domain.delete shop.example"]),
        ("POST /v1/admin/namespaces/shop/pause", none.clone(), &["namespace.pause shop"]),
        ("POST /v1/admin/namespaces/shop/resume", none.clone(), &["namespace.resume shop"]),
        ("PATCH /v1/admin/namespaces/shop/limits", json!({"limits": {"messages": "9/s"}}), &["limits.set shop"]),
        ("GET /v1/admin/backup/namespaces/shop/database", none.clone(), &["backup.database"]),
        ("GET /v1/admin/backup/namespaces/shop/files", none.clone(), &["backup.file"]),
    ];
    for (caller, actor, requests) in [
        (&ci, &*id, tenant_requests),
        (&operator, "operator", operator_requests),
    ] {
        for (request, body, expected) in requests {
            let (method, path) = request.split_once(' ').unwrap();
            let body = if body.is_null() {
                String::new()
            } else {
                body.to_string()
            };
            let reply = caller.call(method.parse().unwrap(), path, body).await;
            let found = records(&shop, &format!("request_id={}", reply.request_id())).await;
            assert_eq!(summaries(&found), expected, "{request}: {reply:?}");
            for record in found {
                assert_eq!((&*record.actor, &*record.ip), (actor, "127.0.0.1"));
                assert_eq!(record.result == "success", reply.status < 400);
            }
        }
    }

    // A token that was exchanged for an API key is recorded with that key as the actor.
    let token = ci.call(Method::POST, "/v1/auth/token", "").await.json();
    let token = token["access_token"].as_str().unwrap();
    ci.with_credential(token).set_secret("BY_TOKEN", "1").await;
    assert_eq!(records(&shop, "resource=BY_TOKEN").await[0].actor, id);

    let orama = Orama::for_tenant(&ci);
    let migration = "CREATE TABLE orders(n); CREATE INDEX by_n ON orders(n);";
    std::fs::write(orama.home().join("001_orders.sql"), migration).unwrap();
    orama.ok(&["db", "migrate", "."]).await;
    let migrated = records(&shop, "action=database.migrate").await;
    let statements = r#"{"statements":"CREATE TABLE orders; CREATE INDEX by_n"}"#;
    assert_eq!(migrated[0].metadata, statements);

    // A request is recorded even if its client disconnects.
    let mut socket = tokio::net::TcpStream::connect(node.addr()).await.unwrap();
    let head = format!(
        "POST /v1/auth/tokens HTTP/1.1\r\nHost: x\r\nX-API-Key: {}\r\nContent-Length: 9\r\n\r\n{{",
        ci.credential
    );
    socket.write_all(head.as_bytes()).await.unwrap();
    drop(socket);
    let recorded = async {
        while records(&shop, "action=token&result=failure")
            .await
            .is_empty()
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let recorded = tokio::time::timeout(PATIENCE, recorded);
    recorded.await.unwrap();

    let all = operator.get("/v1/audit?limit=200").await.expect(200);
    for secret in [HIDDEN, &ci.credential, &shop.credential, token] {
        assert!(!all.text().contains(secret), "{secret}: {all:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_is_tenant_scoped_escaped_and_samples_auth_failures() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let blog = node.tenant("blog").await;
    let operator = shop.with_credential(node.admin_token());
    blog.set_secret("OLD", "1").await;
    let deleted = node.admin(Method::DELETE, "/v1/admin/namespaces/blog", None);
    deleted.await.expect(200);
    assert_eq!(records(&operator, "namespace=blog&action=push").await, []);
    let typo = operator_cli(&node).run(&["audit", "-n", "shpo"]).await;
    assert!(typo.expect_code(4).stderr.contains("not found: \"shpo\""));
    let blog = node.tenant("blog").await;
    let new_blog_log = summaries(&records(&blog, "").await);
    assert_eq!(
        (new_blog_log.len(), &*new_blog_log[0]),
        (2, "namespace.create blog")
    );
    let old_blog_log = records(&operator, "namespace=blog&action=secret").await;
    assert_eq!(summaries(&old_blog_log), ["secret.set OLD"]);

    let (reader_id, reader) = new_key(&node, &shop, json!({"scopes": ["read"]})).await;
    for (caller, query, code) in [
        (&reader, "", ErrorCode::Forbidden),
        (&blog, "namespace=shop", ErrorCode::Forbidden),
        (&shop, "action=secret.steal", ErrorCode::ValidationFailed),
        (&shop, "since=fortnight", ErrorCode::ValidationFailed),
        (&shop, "limit=-1", ErrorCode::ValidationFailed),
        (&shop, "actor=ci", ErrorCode::ValidationFailed),
    ] {
        let reply = caller.get(&format!("/v1/audit?{query}")).await;
        reply.expect_error(code, &[]);
    }
    let denied = records(&shop, "action=auth.reject").await;
    assert_eq!(summaries(&denied), ["auth.reject GET /v1/audit FORBIDDEN"]);
    assert_eq!(denied[0].actor, reader_id);

    // Labels and user agents are untrusted text, and must be escaped.
    let two_lines = Some(json!({"label": "a\nb"}));
    let rejected = node.admin(Method::POST, "/v1/admin/namespaces/shop/keys", two_lines);
    let invalid = ErrorCode::ValidationFailed;
    rejected.await.expect_error(invalid, &["label"]);
    let (_, odd_label) = new_key(&node, &shop, json!({"label": "=1+2\u{202e}\u{2028}"})).await;
    let table = json!({"sql": "CREATE TABLE \"a\n\u{1b}[2J\"(n)"});
    let request = odd_label
        .request(Method::POST, "/v1/rqlite/exec")
        .json(&table);
    let sent = request.header("user-agent", "@SUM(A1)").send().await;
    assert_eq!(sent.unwrap().status(), 200);
    let orama = Orama::for_tenant(&shop);
    let output = orama.ok(&["audit", "--action", "database"]).await;
    assert_eq!(output.lines().count(), 2, "{output}");
    assert!(output.contains(r"(=1+2\u{202e}\u{2028})"), "{output}");
    assert!(!output.contains('\u{1b}'), "{output}");
    let csv = orama.ok(&["audit", "--action", "database", "--csv"]).await;
    assert!(csv.contains("'=1+2") && csv.contains("'@SUM(A1)"), "{csv}");

    // Paginating in either direction returns every record exactly once.
    let all = records(&shop, "since=1h").await;
    for (cursor, mut next) in [("after", Some(0)), ("before", Some(u64::MAX))] {
        let mut paged = Vec::new();
        while let Some(position) = next {
            let path = format!("/v1/audit?limit=2&{cursor}={position}");
            let page: AuditPage = shop.get(&path).await.expect(200).parse();
            paged.extend(page.events);
            next = page.next;
        }
        if cursor == "before" {
            paged.reverse();
        }
        assert_eq!(paged, all);
    }
    assert_eq!(records(&shop, "until=1h").await, []);

    let arguments = ["audit", "--follow", "--json", "--action", "secret"];
    shop.set_secret("FIRST", "1").await;
    let mut follower = orama.command(orama.home(), &arguments).spawn().unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    for (expected, next) in [("FIRST", "SECOND"), ("SECOND", "THIRD")] {
        let line = tokio::time::timeout(PATIENCE, lines.next_line())
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        let record: AuditEvent = serde_json::from_str(&line).unwrap();
        assert_eq!(record.resource, expected);
        shop.set_secret(next, "1").await;
    }

    let invalid_key = shop.with_credential(&format!("ak_{HIDDEN}:shop"));
    for _ in 0..100 {
        invalid_key.get("/v1/functions").await.expect(401);
    }
    let rejections_metric = r#"orama_rejected_credentials_total{reason="unauthorized"}"#;
    assert_eq!(node.metric(rejections_metric).await, 100.0);
    let anonymous = ["audit", "--principal", "anonymous"];
    let sampled = operator_cli(&node).json(&anonymous).await;
    // Ten records are sampled per minute, and the requests may span two minutes.
    let count = sampled["count"].as_u64().unwrap();
    assert!((10..=20).contains(&count), "{sampled}");
    assert!(!sampled.to_string().contains(HIDDEN), "{sampled}");
    let key_and_admin = Orama::for_tenant(&shop).env("ORAMA_ADMIN_TOKEN", node.admin_token());
    assert_eq!(key_and_admin.json(&anonymous).await["count"], 0);
    let all = ["audit", "--all", "--principal", "anonymous"];
    assert_eq!(key_and_admin.json(&all).await, sampled);
    let hint = key_and_admin.run(&anonymous).await.stderr;
    assert!(
        hint.contains("\"shop\"") && hint.contains("--all"),
        "{hint}"
    );
    assert_eq!(key_and_admin.run(&all).await.stderr, "");
    assert_eq!(orama.run(&anonymous).await.stderr, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn records_survive_a_crash_and_come_back_with_a_restore() {
    let mut node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.get("/v1/rqlite/export").await.expect(200);
    let same_name = Some(json!({"name": "shop"}));
    let again = node.admin(Method::POST, "/v1/admin/namespaces", same_name);
    again.await.expect(409);
    shop.set_secret("PAY", HIDDEN).await;
    node.crash_and_restart().await;
    let before = records(&shop, "").await;
    let expected = [
        "database.export",
        "namespace.create shop CONFLICT",
        "secret.set PAY",
    ];
    assert_eq!(summaries(&before[2..]), expected);

    let backup = node.scratch().join("backup");
    let backup = backup.to_str().unwrap();
    operator_cli(&node).ok(&["backup", backup]).await;
    let new_node = Node::start().await;
    operator_cli(&new_node).ok(&["restore", backup]).await;
    let restored = new_node.client_for(&shop);
    let after = records(&restored, "").await;
    assert_eq!(after[..before.len()], before);
    let later = summaries(&after[before.len()..]);
    let restore = ["namespace.restore shop", "restore.done shop"];
    assert_eq!(later[later.len() - 2..], restore);

    let copy = ["restore", backup, "--namespace", "shop", "--as", "copy"];
    operator_cli(&new_node).ok(&copy).await;
    let mut copy = restored.clone();
    copy.namespace = "copy".into();
    let (_, copy) = new_key(&new_node, &copy, json!({})).await;
    assert_eq!(records(&copy, "action=secret").await, []);
}
