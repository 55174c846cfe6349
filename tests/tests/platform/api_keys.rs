//! API keys: tenants that manage their own keys, lists across namespaces, and the revocation of leaked keys.

use std::process::Stdio;

use orama_proto::Scope;
use orama_proto::api::{CreateKeyResponse, KeyList, KeyRevocation};
use orama_proto::error::ErrorCode::{Conflict, Forbidden, NotFound, ValidationFailed};
use orama_proto::limits::{KEY_LINEAGE_MAX, LEAKED_KEYS_PER_NAMESPACE};
use orama_tests::{Deploy, Node, Orama, Reply, Tenant, await_record, guests};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;

/// An API key, and a client that uses it.
struct Key {
    created: CreateKeyResponse,
    client: Tenant,
}

impl Key {
    fn new(tenant: &Tenant, created: CreateKeyResponse) -> Self {
        let client = tenant.with_credential(&created.api_key);
        Self { created, client }
    }

    async fn from_operator(node: &Node, tenant: &Tenant, body: Value) -> Self {
        let path = format!("/v1/admin/namespaces/{}/keys", tenant.namespace);
        let reply = node.admin(Method::POST, &path, Some(body)).await;
        Self::new(tenant, reply.expect(201).parse())
    }

    fn id(&self) -> &str {
        &self.created.id
    }

    async fn try_child(&self, body: Value) -> Reply {
        self.client.json(Method::POST, "/v1/auth/keys", &body).await
    }

    async fn child(&self, body: Value) -> Self {
        Self::new(&self.client, self.try_child(body).await.expect(201).parse())
    }

    async fn revoke(&self, body: Value) -> Reply {
        self.client
            .json(Method::POST, "/v1/auth/keys/revoke", &body)
            .await
    }

    async fn user(&self) -> Tenant {
        let body = json!({"subject": "ada"});
        let reply = self
            .client
            .json(Method::POST, "/v1/auth/tokens", &body)
            .await;
        let token = reply.expect(201).json();
        self.client
            .with_credential(token["access_token"].as_str().unwrap())
    }
}

async fn status(client: &Tenant) -> u16 {
    client.get("/v1/auth/whoami").await.status
}

fn operator(node: &Node, token: &str) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", token)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_child_key_never_exceeds_its_parent_and_is_revoked_with_it() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let by_admin = shop.call(Method::POST, "/v1/auth/keys", "").await;
    by_admin.expect_error(Forbidden, &["scope keys"]);

    let limits = json!({"scopes": ["read", "keys"], "expires_in": 3600});
    let parent = Key::from_operator(&node, &shop, limits).await;
    let cli = Orama::for_tenant(&parent.client);
    let identity = parent.client.whoami().await;
    assert!(identity.manages_keys && identity.scopes == [Scope::Read]);
    assert!(cli.ok(&["auth", "whoami"]).await.contains("keys"));
    let token = parent.client.call(Method::POST, "/v1/auth/token", "").await;
    let token = shop.with_credential(token.expect(200).json()["access_token"].as_str().unwrap());
    let by_token = token.call(Method::POST, "/v1/auth/keys", "").await;
    by_token.expect_error(Forbidden, &["a token cannot"]);
    let created = cli.json(&["key", "create", "--label", "reports"]).await;
    let child = Key::new(&shop, serde_json::from_value(created).unwrap());
    assert_eq!(child.created.scopes, [Scope::Read]);
    assert_eq!(child.created.expires_at, parent.created.expires_at);
    child.try_child(json!({})).await.expect(403);
    for (body, word) in [
        (json!({"scopes": ["admin"]}), "scope"),
        (json!({"scopes": ["read", "invoke"]}), "scope"),
        (json!({"expires_in": 7200}), "expire"),
    ] {
        parent
            .try_child(body)
            .await
            .expect_error(Forbidden, &[word]);
    }

    let only_keys = json!({"scopes": ["keys"]});
    let mut chain = vec![parent.child(only_keys.clone()).await];
    let without_scopes = chain[0].try_child(json!({})).await;
    without_scopes.expect_error(ValidationFailed, &["only its parent's scopes"]);
    while chain.len() < KEY_LINEAGE_MAX - 1 {
        let next = chain.last().unwrap().child(only_keys.clone()).await;
        chain.push(next);
    }
    let too_deep = chain.last().unwrap().try_child(only_keys).await;
    too_deep.expect_error(Conflict, &["limit"]);

    let list: KeyList = serde_json::from_value(cli.json(&["key", "list"]).await).unwrap();
    let listed = |key: &Key| list.keys.iter().find(|it| it.id == key.id()).unwrap();
    assert_eq!(listed(&child).parent.as_deref(), Some(parent.id()));
    assert_eq!(listed(&child).created_by.as_deref(), Some(parent.id()));
    assert_eq!(listed(&parent).created_by.as_deref(), Some("operator"));
    assert!(listed(&parent).manages_keys && listed(&parent).scopes == [Scope::Read]);
    let last_chars = listed(&child).last_chars.clone().unwrap();
    assert_eq!(last_chars.len(), 4);
    assert!(
        child
            .created
            .api_key
            .ends_with(&format!("{last_chars}:shop"))
    );

    let root = operator(&node, node.admin_token());
    let by_operator = root
        .ok(&["key", "list", "--all", "--created-by", "operator"])
        .await;
    // Without a terminal, the command stops at its question.
    let asked = cli
        .run(&["key", "revoke", parent.id()])
        .await
        .expect_code(2);
    assert!(asked.stderr.contains("reports"), "{asked:?}");
    for key in chain.iter().chain([&child]) {
        assert!(by_operator.contains(key.id()), "{by_operator}");
        assert!(asked.stderr.contains(key.id()), "{asked:?}");
    }

    let output = cli.ok(&["key", "revoke", parent.id(), "--force"]).await;
    for key in chain.iter().chain([&parent, &child]) {
        assert!(output.contains(key.id()), "{output}");
        assert_eq!(status(&key.client).await, 401);
    }
    assert_eq!(status(&shop).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_revokes_only_keys_of_its_namespace_whose_scopes_it_has() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let other = node.tenant("other").await;
    let manager = Key::from_operator(&node, &shop, json!({"scopes": ["read", "keys"]})).await;
    let admin = Key::from_operator(&node, &shop, json!({})).await;
    let reader = Key::from_operator(&node, &shop, json!({"scopes": ["read"]})).await;
    let foreign = Key::from_operator(&node, &other, json!({"scopes": ["read"]})).await;
    let with_wrong_scope = format!("{}-read", admin.id());
    for (body, code) in [
        (json!({"id": admin.id()}), Forbidden),
        (json!({"id": with_wrong_scope, "leaked": true}), Forbidden),
        (json!({"api_key": admin.created.api_key}), Forbidden),
        (json!({"id": foreign.id(), "namespace": "other"}), Forbidden),
        (json!({"id": foreign.id()}), NotFound),
        (json!({"api_key": foreign.created.api_key}), NotFound),
        (json!({"id": "key_0123456789ab", "leaked": true}), Forbidden),
        (json!({"id": "typo", "leaked": true}), NotFound),
        (json!({"id": reader.created.api_key}), ValidationFailed),
        (json!({"id": reader.id(), "leak": true}), ValidationFailed),
        (json!({}), ValidationFailed),
    ] {
        let reply = manager.revoke(body).await;
        reply.expect_error(code, &[]);
        assert!(!reply.text().contains("ak_"), "{reply:?}");
    }
    for key in [&admin, &reader, &foreign] {
        assert_eq!(status(&key.client).await, 200);
    }
    let path = format!("/v1/auth/keys/{}", reader.id());
    manager
        .client
        .call(Method::DELETE, &path, "")
        .await
        .expect(200);
    assert_eq!(status(&reader.client).await, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leaked_key_is_revoked_by_its_value_or_after_a_plain_revocation() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    node.tenant("other").await;
    let cli = operator(&node, node.admin_token());
    let leaked = Key::from_operator(&node, &shop, json!({"scopes": ["admin", "keys"]})).await;
    let child = leaked.child(json!({})).await;
    let retired = Key::from_operator(&node, &shop, json!({})).await;
    let users = [leaked.user().await, child.user().await];
    let user_of_retired = retired.user().await;

    let mut command = cli.command(
        cli.home(),
        &["key", "revoke", "--stdin", "--leaked", "--json"],
    );
    let mut process = command.stdin(Stdio::piped()).spawn().unwrap();
    let line = format!("{}\n", leaked.created.api_key);
    let mut stdin = process.stdin.take().unwrap();
    stdin.write_all(line.as_bytes()).await.unwrap();
    drop(stdin);
    let output = process.wait_with_output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    let result: KeyRevocation = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(result.id, leaked.id());
    assert_eq!(result.descendants, [child.id()]);
    assert!(result.existed && !result.may_have_untracked_credentials);
    for client in users.iter().chain([&leaked.client, &child.client]) {
        assert_eq!(status(client).await, 401);
    }

    let id = retired.id();
    let elsewhere = cli
        .run(&["key", "revoke", id, "-n", "other", "--leaked", "--force"])
        .await;
    assert!(elsewhere.expect_code(4).stderr.contains("\"shop\""));
    cli.ok(&["key", "revoke", id, "--force"]).await;
    assert_eq!(status(&retired.client).await, 401);
    assert_eq!(status(&user_of_retired).await, 200);
    let output = cli
        .ok(&["key", "revoke", id, "-n", "shop", "--leaked", "--force"])
        .await;
    for words in [
        "revoked earlier",
        "If it was a key of this namespace",
        "revoke-tokens --namespace shop",
    ] {
        assert!(output.contains(words), "{output}");
    }
    assert_eq!(status(&user_of_retired).await, 401);
    assert!(!node.log().contains(&leaked.created.api_key));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_piped_key_is_revoked_despite_a_wrong_line() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let blog = node.tenant("blog").await;
    let cli = operator(&node, node.admin_token());
    let file = cli.home().join("leaked.txt");
    let input = format!(
        "\u{feff}{}\r\n\r\nswordfish\r\n{}",
        shop.credential, blog.credential
    );
    std::fs::write(&file, input).unwrap();
    node.tenant("other").await;
    let mut elsewhere = cli.command(cli.home(), &["key", "revoke", "--stdin", "-n", "other"]);
    elsewhere.stdin(std::fs::File::open(&file).unwrap());
    let output = elsewhere.output().await.unwrap();
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    assert_eq!([status(&shop).await, status(&blog).await], [200, 200]);

    let mut command = cli.command(cli.home(), &["key", "revoke", "--stdin", "--leaked"]);
    command.stdin(std::fs::File::open(file).unwrap());
    let output = command.output().await.unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(
        errors.contains("line 3") && !errors.contains("swordfish"),
        "{errors}"
    );
    assert_eq!([status(&shop).await, status(&blog).await], [401, 401]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_revoked_even_if_the_list_of_leaked_keys_is_full() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    let key = Key::from_operator(&node, &shop, json!({})).await;
    let user = key.user().await;
    let revoke = async |id: &str| -> Reply {
        let body = json!({"id": id, "namespace": "shop", "leaked": true});
        node.admin(Method::POST, "/v1/admin/keys/revoke", Some(body))
            .await
    };
    for number in 0..LEAKED_KEYS_PER_NAMESPACE {
        revoke(&format!("key_{number:012x}")).await.expect(200);
    }
    let words = ["is revoked", "remain valid", "revoke-urls --namespace shop"];
    revoke(key.id()).await.expect_error(Conflict, &words);
    assert_eq!([status(&key.client).await, status(&user).await], [401, 200]);
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_listed_across_namespaces_by_creator_and_date() {
    let node = Node::start().await;
    node.tenant("shop").await;
    let cli = operator(&node, node.admin_token());
    let ada = cli
        .json(&["operator", "create", "ada", "--scope", "admin"])
        .await;
    let ada = operator(&node, ada["token"].as_str().unwrap());
    ada.ok(&["namespace", "create", "blog"]).await;
    ada.ok(&["key", "create", "-n", "shop", "--label", "ci"])
        .await;

    let list = async |filters: &[&str]| -> KeyList {
        let words = [&["key", "list", "--all"][..], filters].concat();
        serde_json::from_value(cli.json(&words).await).unwrap()
    };
    let names = |list: &KeyList| -> Vec<String> {
        let keys = list.keys.iter();
        keys.map(|key| format!("{} {}", key.namespace, key.label))
            .collect()
    };
    let all = list(&[]).await;
    assert_eq!(names(&all), ["blog first key", "shop first key", "shop ci"]);
    assert_eq!(
        names(&list(&["--created-by", "ada"]).await),
        ["blog first key", "shop ci"]
    );
    assert_eq!(
        names(&list(&["--created-by", "operator"]).await),
        ["shop first key"]
    );
    assert_eq!(names(&list(&["-n", "blog"]).await), ["blog first key"]);
    let newest = all.keys[2].created_at.to_string();
    assert_eq!(
        names(&list(&["--since", newest.as_str()]).await),
        ["shop ci"]
    );
    let table = cli.ok(&["key", "list", "--all"]).await;
    assert!(table.contains("NAMESPACE"), "{table}");
    let keys = cli
        .run(&["key", "list", "--all", "--created-by", "adda"])
        .await;
    assert!(
        keys.stderr.contains("are: operator, operator:ada"),
        "{keys:?}"
    );
    let operators = cli.run(&["operator", "list", "--created-by", "adda"]).await;
    assert!(operators.stderr.contains("are: operator"), "{operators:?}");
    let misspelt = node.admin(Method::GET, "/v1/admin/keys?creator=ada", None);
    misspelt.await.expect(400);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invocation_record_names_the_key() {
    let node = Node::start().await;
    let shop = node.tenant("shop").await;
    shop.deploy(Deploy::new("echo", &guests::echo())).await;
    let key = Key::from_operator(&node, &shop, json!({})).await;
    let token = key.client.call(Method::POST, "/v1/auth/token", "").await;
    let token = shop.with_credential(token.expect(200).json()["access_token"].as_str().unwrap());
    let user = key.user().await;
    for (client, expected) in [
        (&key.client, Some(key.id())),
        (&token, Some(key.id())),
        (&user, None),
    ] {
        let request_id = client.invoke("echo", "{}").await.expect(200).request_id();
        let record = await_record(&shop, "echo", &request_id).await;
        assert_eq!(record.key_id.as_deref(), expected);
    }
    let logs = Orama::for_tenant(&shop).ok(&["logs"]).await;
    assert_eq!(
        logs.matches(&format!(" key={} ", key.id())).count(),
        2,
        "{logs}"
    );
}
