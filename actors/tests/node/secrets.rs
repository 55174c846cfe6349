//! Secrets, credentials and master keys over restarts.

use std::collections::BTreeMap;
use std::time::Duration;

use orama_actors::auth::{KeySelector, RevokeKey};
use orama_actors::secrets::MasterKeys;
use orama_proto::api::CreateTokenRequest;
use orama_proto::function::FunctionSpec;
use orama_proto::invocation::Principal;
use orama_proto::journal::JournalQuery;
use orama_proto::{RequestId, SecretName};
use zeroize::Zeroizing;

use crate::support::*;

fn secret(text: &str) -> SecretName {
    SecretName::parse(text).unwrap()
}

fn value(text: &str) -> Zeroizing<Vec<u8>> {
    Zeroizing::new(text.as_bytes().to_vec())
}

async fn read(node: &Node, namespace: &str, name: &str) -> String {
    let done = node
        .call(namespace, "read", Principal::Admin, name.as_bytes())
        .await;
    String::from_utf8(done.unwrap().output.to_vec()).unwrap()
}

#[test]
fn guests_read_their_own_namespaces_secrets_only() {
    run_in_actix_system(async {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::start(dir.path(), &Settings::default()).await;
        let id = RequestId::random();
        for name in ["aa", "bb"] {
            node.platform
                .admin()
                .create_namespace(&id, &ns(name))
                .await
                .unwrap();
            node.deploy(
                name,
                "read",
                &module_calling("get_secret"),
                FunctionSpec::default(),
            )
            .await;
        }
        let set = |n: &'static str, v: &'static str| {
            let node = &node;
            let id = &id;
            async move {
                node.platform
                    .secrets()
                    .set_secret(id, &ns(n), &secret("TOKEN"), value(v))
                    .await
            }
        };
        set("aa", "of-a").await.unwrap();
        assert_eq!(read(&node, "aa", "TOKEN").await, "of-a");
        assert_eq!(read(&node, "bb", "TOKEN").await, "");
        set("bb", "of-b").await.unwrap();
        set("aa", "of-a, again").await.unwrap();
        assert_eq!(read(&node, "aa", "TOKEN").await, "of-a, again");
        assert_eq!(read(&node, "bb", "TOKEN").await, "of-b");
        assert_eq!(
            set("aa", "").await.unwrap_err().message,
            "secret value required"
        );
        let missing = set("nobody", "x").await.unwrap_err();
        assert_eq!(missing.code.status(), 404);
        let aa = ns("aa");
        let token = secret("TOKEN");
        let delete = || node.platform.secrets().delete_secret(&id, &aa, &token);
        delete().await.unwrap();
        assert_eq!(delete().await.unwrap_err().code.status(), 404);
        assert_eq!(read(&node, "aa", "TOKEN").await, "");
        // A recreated namespace does not inherit the secrets of the deleted namespace.
        node.platform
            .admin()
            .delete_namespace(&id, &ns("bb"))
            .await
            .unwrap();
        node.platform
            .admin()
            .create_namespace(&id, &ns("bb"))
            .await
            .unwrap();
        node.deploy(
            "bb",
            "read",
            &module_calling("get_secret"),
            FunctionSpec::default(),
        )
        .await;
        assert_eq!(read(&node, "bb", "TOKEN").await, "");
        set("bb", "new").await.unwrap();
        assert_eq!(read(&node, "bb", "TOKEN").await, "new");
        node.stop().await;
    });
}

/// Two tenants have functions and secrets with the same names, and thousands of calls run at once on several
/// threads. Neither tenant ever sees the other's data.
#[test]
fn interleaved_calls_of_two_namespaces_never_mix() {
    const CALLS: usize = 2_000;
    run_in_actix_system(async {
        let dir = tempfile::tempdir().unwrap();
        let settings = Settings {
            queued: CALLS,
            wait: Duration::from_secs(60),
            ..Settings::default()
        };
        let node = Node::start(dir.path(), &settings).await;
        let id = RequestId::random();
        for name in ["aa", "bb"] {
            node.platform
                .admin()
                .create_namespace(&id, &ns(name))
                .await
                .unwrap();
            node.deploy(name, "read", SECRET_AND_CALLER, FunctionSpec::default())
                .await;
            node.platform
                .secrets()
                .set_secret(&id, &ns(name), &secret("WHO"), value(name))
                .await
                .unwrap();
        }
        let threads: Vec<_> = (0..2).map(|_| actix::Arbiter::new()).collect();
        let (done, mut all) = tokio::sync::mpsc::unbounded_channel();
        for i in 0..CALLS {
            let name = ["aa", "bb"][i / 2 % 2];
            let caller = Principal::Jwt {
                namespace: ns(name),
                subject: format!("{name}-{i}"),
                claims: BTreeMap::new(),
            };
            let call = node.call(name, "read", caller, format!("{name} line {i}").as_bytes());
            let done = done.clone();
            threads[i % 2].spawn(async move {
                let output = call.await.unwrap().output;
                done.send((name, i, output)).unwrap();
            });
        }
        drop(done);
        let mut seen = 0;
        while let Some((name, i, output)) = all.recv().await {
            assert_eq!(
                String::from_utf8_lossy(&output),
                format!("{name}{name}-{i}")
            );
            seen += 1;
        }
        assert_eq!(seen, CALLS);
        for name in ["aa", "bb"] {
            let query = JournalQuery::for_function(ns(name), function("read"), 500);
            let records = node.platform.logs().query(query).await.unwrap().invocations;
            assert_eq!(records.len(), 500);
            for record in records {
                let i = record
                    .caller_wallet
                    .strip_prefix(&format!("{name}-"))
                    .unwrap();
                assert_eq!(record.wasm_logs.len(), 1);
                assert_eq!(record.wasm_logs[0].message, format!("{name} line {i}"));
            }
        }
        let workers = node.platform.actors();
        let workers = workers.iter().filter(|a| a.name.starts_with("worker-"));
        assert_eq!(workers.map(|w| w.handled).sum::<u64>(), CALLS as u64);
        for thread in threads {
            thread.stop();
        }
        node.stop().await;
    });
}

#[test]
fn master_key_rotates_and_a_missing_key_prevents_startup() {
    run_in_actix_system(async {
        let dir = tempfile::tempdir().unwrap();
        let one = MasterKeys::generate();
        let two = MasterKeys::generate();
        let with = |keys: String| Settings {
            master_keys: keys,
            ..Settings::default()
        };
        let old = with(format!("old:{}", *one));
        let both = with(format!("new:{},old:{}", *two, *one));
        let new = with(format!("new:{}", *two));
        let id = RequestId::random();

        let node = Node::start(dir.path(), &old).await;
        let key = node
            .platform
            .admin()
            .create_namespace(&id, &ns("aa"))
            .await
            .unwrap();
        node.platform
            .secrets()
            .set_secret(&id, &ns("aa"), &secret("K"), value("kept"))
            .await
            .unwrap();
        node.deploy(
            "aa",
            "read",
            &module_calling("get_secret"),
            FunctionSpec::default(),
        )
        .await;
        let request = CreateTokenRequest {
            subject: "0xabc".into(),
            custom: BTreeMap::new(),
            expires_in: Some(60),
        };
        let token = node
            .platform
            .auth()
            .issue_token(&ns("aa"), None, request)
            .unwrap()
            .access_token;
        node.stop().await;

        let error = Node::try_start(dir.path(), &new)
            .await
            .err()
            .unwrap()
            .to_string();
        assert!(
            error.contains("\"old\"") && !error.contains(&**one),
            "{error}"
        );
        let wrong = with(format!("old:{}", *two));
        let error = Node::try_start(dir.path(), &wrong)
            .await
            .err()
            .unwrap()
            .to_string();
        assert!(error.contains("no given key opens it"), "{error}");

        let node = Node::start(dir.path(), &both).await;
        let before = node.platform.admin().master_key_status();
        assert_eq!(
            (before.active.as_str(), before.wrapped_by["old"]),
            ("new", 2)
        );
        let after = node.platform.admin().rotate_master_key(&id).await.unwrap();
        assert_eq!(
            (after.rewrapped, after.wrapped_by),
            (2, BTreeMap::from([("new".into(), 2)]))
        );
        assert_eq!(
            node.platform
                .admin()
                .rotate_master_key(&id)
                .await
                .unwrap()
                .rewrapped,
            0
        );
        assert_eq!(read(&node, "aa", "K").await, "kept");
        node.stop().await;

        let node = Node::start(dir.path(), &new).await;
        assert_eq!(read(&node, "aa", "K").await, "kept");
        // Credentials outlive restart and rotation.
        assert!(matches!(
            node.platform.auth().authenticate(&key),
            Ok(Principal::ApiKey { .. })
        ));
        let user = node.platform.auth().authenticate(&token).unwrap();
        assert_eq!(user.wallet(), "0xabc");
        let (record, second) = node
            .platform
            .auth()
            .create_key(
                &id,
                &ns("aa"),
                "ci",
                orama_proto::KeyLimits::NONE,
                "operator",
                None,
            )
            .await
            .unwrap();
        assert!(node.platform.auth().authenticate(&second).is_ok());
        node.platform
            .auth()
            .revoke_key(
                &id,
                RevokeKey {
                    key: KeySelector::Id(&record.id),
                    namespace: Some(&ns("aa")),
                    leaked: false,
                    caller: None,
                },
            )
            .await
            .unwrap();
        assert_eq!(
            node.platform
                .auth()
                .authenticate(&second)
                .unwrap_err()
                .code
                .status(),
            401
        );
        node.stop().await;
    });
}
