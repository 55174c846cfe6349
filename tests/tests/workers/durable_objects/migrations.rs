//! How deploys add, rename and delete classes.

use std::fs;
use std::path::PathBuf;

use orama_proto::ErrorCode;
use orama_tests::{Deploy, Node, Orama, PATIENCE, Tenant, eventually, guests, http_client};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::projects::{fails, write};

const DEPLOY: &[&str] = &["function", "deploy"];
const ADD: &str = "{ tag = 'v1', new_sqlite_classes = ['Counter'] }";
const RENAME: &str = "{ tag = 'v2', renamed_classes = [{ from = 'Counter', to = 'Tally' }] }";
const DELETE: &str = "{ tag = 'v2', deleted_classes = ['Counter'] }";
const ADD_AGAIN: &str = "{ tag = 'v3', new_classes = ['Counter'] }";
const FRONT: &str = "name = 'front'
main = 'a.js'
durable_objects.bindings = [{ name = 'COUNTER', class_name = 'Counter', script_name = 'app' }]";

/// Responds with the next number of one object. It exports the class under both of the names that the tests use.
const WORKER: &str = r#"import { DurableObject } from "cloudflare:workers";
export class Counter extends DurableObject {
  async next() {
    const count = ((await this.ctx.storage.get("count")) ?? 0) + 1;
    await this.ctx.storage.put("count", count);
    return count;
  }
}
export class Tally extends Counter {}
export default {
  async fetch(request, { COUNTER }) {
    try {
      return new Response(COUNTER ? String(await COUNTER.get(COUNTER.idFromName("a")).next()) : "unbound");
    } catch (error) {
      return new Response(error.message);
    }
  },
};"#;

fn binding(class: &str) -> String {
    format!("durable_objects.bindings = [{{ name = 'COUNTER', class_name = '{class}' }}]")
}

/// The keys of a Worker that binds `class`, if any.
fn keys(class: Option<&str>, migrations: &[&str]) -> String {
    let binding = class.map(binding).unwrap_or_default();
    format!("{binding}\nmigrations = [{}]", migrations.join(", "))
}

/// A namespace, and the directory of its Worker `app`.
struct Project {
    node: Node,
    tenant: Tenant,
    orama: Orama,
    dir: PathBuf,
}

impl Project {
    async fn start() -> Self {
        let node = Node::start().await;
        let tenant = node.tenant("shop").await;
        let orama = Orama::for_tenant(&tenant);
        let dir = orama.home().join("app");
        Self {
            node,
            tenant,
            orama,
            dir,
        }
    }

    fn configure(&self, keys: &str) {
        let config = format!("name = 'app'\nmain = 'a.js'\n{keys}");
        write(&self.dir, &[("wrangler.toml", &config), ("a.js", WORKER)]);
    }

    async fn deploy(&self, keys: &str) -> String {
        self.configure(keys);
        self.run(DEPLOY).await
    }

    async fn run(&self, args: &[&str]) -> String {
        self.orama.ok_in(&self.dir, args).await
    }

    async fn fails(&self, args: &[&str], words: &[&str]) {
        fails(&self.orama, &self.dir, args, words).await;
    }

    async fn count(&self, function: &str) -> String {
        self.tenant.invoke(function, "").await.text().to_owned()
    }

    async fn cli_with_scope(&self, scope: &str) -> Orama {
        let operator = Orama::new()
            .env("ORAMA_API_URL", self.node.url())
            .env("ORAMA_ADMIN_TOKEN", self.node.admin_token());
        let created = operator
            .json(&["key", "create", "-n", "shop", "--scope", scope])
            .await;
        let key = created["api_key"].as_str().unwrap();
        Orama::for_tenant(&self.tenant.with_credential(key))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_class_keeps_its_objects_for_all_versions() {
    let project = Project::start().await;
    let output = project.deploy(&keys(Some("Counter"), &[ADD])).await;
    assert!(output.contains("applied migration v1"), "{output}");
    assert!(output.contains("created Counter"), "{output}");
    assert_eq!(project.count("app").await, "1");

    let renamed = keys(Some("Tally"), &[ADD, RENAME]);
    let output = project.deploy(&renamed).await;
    assert!(output.contains("renamed Counter to Tally"), "{output}");
    assert!(!output.contains("migration v1"), "{output}");
    assert_eq!(project.count("app").await, "2");
    assert_eq!(project.count("app@1").await, "3");

    project.run(&["function", "rollback", "app", "1"]).await;
    assert_eq!(project.count("app").await, "4");
    assert_eq!(project.count("app@2").await, "5");

    // The earlier source, and then the later one, are deployed again.
    for (keys, count) in [(keys(Some("Counter"), &[ADD]), "6"), (renamed, "7")] {
        let output = project.deploy(&keys).await;
        assert!(!output.contains("Durable Object"), "{output}");
        assert_eq!(project.count("app").await, count);
    }

    // A new class under the former name would get the calls of version 1.
    project.configure(&keys(Some("Counter"), &[ADD, RENAME, ADD_AGAIN]));
    let words = ["Counter is a former name", "Choose another name"];
    project.fails(DEPLOY, &words).await;
    assert_eq!(project.count("app@1").await, "8");
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_a_class_needs_a_confirmation_and_the_admin_scope() {
    let project = Project::start().await;
    let deployer = project.cli_with_scope("deploy").await;
    project.configure(&keys(Some("Counter"), &[ADD]));
    deployer.ok_in(&project.dir, DEPLOY).await;
    assert_eq!(project.count("app").await, "1");

    project.configure(&keys(None, &[ADD, DELETE]));
    let words = ["Counter of app", "other Workers", "--delete-class Counter"];
    for args in [
        DEPLOY,
        &["deploy", "--skip-unsupported", "--allow-data-loss"],
        &["deploy", "--delete-class", "Tally"],
    ] {
        project.fails(args, &words).await;
    }
    let confirmed = ["deploy", "--delete-class", "Counter"];
    fails(&deployer, &project.dir, &confirmed, &["scope admin"]).await;
    let stale = [
        "function",
        "deploy",
        "--delete-class",
        "Counter",
        "--if-version",
        "7",
    ];
    project.fails(&stale, &["CONFLICT"]).await;
    assert_eq!(project.count("app").await, "2");

    let output = project.run(&confirmed).await;
    assert!(output.contains("deleted Counter"), "{output}");
    let rollback = ["function", "rollback", "app", "1"];
    project
        .fails(&rollback, &["Counter, which was deleted"])
        .await;
    eventually(async || {
        let log = project.tenant.get("/v1/audit").await;
        let is_recorded = log.text().contains("classes_deleted");
        is_recorded.then_some(()).ok_or(log.text().to_owned())
    })
    .await;

    // The deletion stays in the history, and is not applied to the new class.
    let again = keys(Some("Counter"), &[ADD, DELETE, ADD_AGAIN]);
    for count in ["1", "2"] {
        project.deploy(&again).await;
        assert_eq!(project.count("app").await, count);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_and_tags_outlast_their_function_and_their_declaration() {
    let project = Project::start().await;
    // The first deploy deletes only a class that never existed.
    let history = keys(Some("Counter"), &[ADD, DELETE, ADD_AGAIN]);
    project.deploy(&history).await;
    assert_eq!(project.count("app").await, "1");
    project
        .run(&["function", "download", "app", "../copy"])
        .await;

    project.run(&["function", "delete", "app", "--force"]).await;
    let output = project.deploy(&history).await;
    assert!(!output.contains("Durable Object"), "{output}");
    assert_eq!(project.count("app").await, "2");

    project.deploy("").await;
    assert_eq!(project.count("app").await, "unbound");
    project
        .run(&["function", "deploy", "--no-build", "../copy"])
        .await;
    assert_eq!(project.count("app").await, "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_add_rename_and_delete_a_class() {
    let project = Project::start().await;
    let export = |class: &str, keys: &str| {
        format!("exports.{class} = {{ type = 'durable-object', {keys} }}\n")
    };
    let live = |class: &str| export(class, "storage = 'sqlite'") + &binding(class);
    project.deploy(&live("Counter")).await;
    assert_eq!(project.count("app").await, "1");

    let renamed = export("Counter", "state = 'renamed', renamed_to = 'Tally'") + &live("Tally");
    for count in ["2", "3"] {
        project.deploy(&renamed).await;
        assert_eq!(project.count("app").await, count);
    }

    // The second deploy differs only in the deletion.
    project.configure("");
    project.run(&["deploy"]).await;
    project.configure(&export("Tally", "state = 'deleted'"));
    project.fails(&["deploy"], &["--delete-class Tally"]).await;
    project.run(&["deploy", "--delete-class", "Tally"]).await;
    assert!(project.run(&["deploy"]).await.contains("Unchanged"));
    project.deploy(&live("Tally")).await;
    assert_eq!(project.count("app").await, "1");
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_deploys_apply_a_migration_once() {
    let project = Project::start().await;
    let deploy = async || {
        let migrations = json!({"history": [{"tag": "v1", "new": ["Counter"]}]});
        let deploy = Deploy::new("app", &guests::echo()).metadata("class_migrations", migrations);
        project.tenant.try_deploy(deploy).await.expect(201).json()
    };
    let responses = <[Value; 3]>::from(tokio::join!(deploy(), deploy(), deploy()));
    let changes = responses.iter().filter_map(|it| it.get("class_changes"));
    assert_eq!(changes.count(), 1, "{responses:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_module_without_the_engine_cannot_declare_classes() {
    let project = Project::start().await;
    let deploy =
        Deploy::new("app", &guests::echo()).metadata("durable_objects", json!(["Counter"]));
    let reply = project.tenant.try_deploy(deploy).await;
    reply.expect_error(ErrorCode::ValidationFailed, &["`durable_objects`"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_cannot_change_classes() {
    let project = Project::start().await;
    project.deploy(&keys(Some("Counter"), &[ADD])).await;
    assert_eq!(project.count("app").await, "1");
    let canary = ["deploy", "--canary", "100", "--delete-class", "Counter"];
    for keys in [
        keys(Some("Tally"), &[ADD]),
        keys(Some("Tally"), &[ADD, RENAME]),
        keys(None, &[ADD, DELETE]),
    ] {
        project.configure(&keys);
        project.fails(&canary, &["a canary cannot"]).await;
    }
    project.configure(&format!("vars.NEW = 1\n{}", keys(Some("Counter"), &[ADD])));
    project.run(&canary).await;
    assert_eq!(project.count("app@2").await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_binds_the_class_of_another_that_allows_it() {
    let project = Project::start().await;
    let front = project.orama.home().join("front");
    write(&front, &[("wrangler.toml", FRONT), ("a.js", WORKER)]);
    let words = ["COUNTER", "no Worker app with the class Counter"];
    fails(&project.orama, &front, DEPLOY, &words).await;
    project
        .orama
        .ok_in(&front, &["deploy", "--skip-unsupported"])
        .await;
    assert_eq!(project.count("front").await, "unbound");

    // One deploy has both Workers.
    let allow = |caller: &str| {
        let overrides = format!("wrangler: true\ninvocable_by: [{caller}]");
        write(&project.dir, &[("function.yaml", &overrides)]);
    };
    allow("front");
    project.configure(&format!(
        "workers_dev = false\n{}",
        keys(Some("Counter"), &[ADD])
    ));
    write(&front, &[("function.yaml", "wrangler: true")]);
    project.run(&["deploy", ".."]).await;
    assert_eq!(project.count("front").await, "1");
    assert_eq!(project.count("app").await, "2");

    allow("other");
    project.run(DEPLOY).await;
    let reply = project
        .node
        .anonymous(Method::GET, "/v1/invoke/shop/front", "")
        .await;
    assert!(reply.text().contains("invocable_by"), "{}", reply.text());
    assert_eq!(project.count("app").await, "3");
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_say_how_to_deploy_a_worker_that_binds_another() {
    let project = Project::start().await;
    project.deploy(&keys(Some("Counter"), &[ADD])).await;
    let front = project.orama.home().join("front");
    write(&front, &[("wrangler.toml", FRONT), ("a.js", WORKER)]);
    let words = ["`wrangler: true` and `site: false`"];
    fails(&project.orama, &front, DEPLOY, &words).await;
    write(&front, &[("function.yaml", "wrangler: true\nsite: false")]);
    project.orama.ok_in(&front, DEPLOY).await;
    assert_eq!(project.count("front").await, "1");

    // The rename is first in the same deploy, and then deployed.
    let words = ["Counter of app was renamed to Tally"];
    write(&project.dir, &[("function.yaml", "wrangler: true")]);
    project.configure(&keys(Some("Tally"), &[ADD, RENAME]));
    project.fails(&["deploy", ".."], &words).await;
    project.run(DEPLOY).await;
    fails(&project.orama, &front, DEPLOY, &words).await;
    assert_eq!(project.count("front").await, "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn dev_keeps_objects_when_a_file_is_saved() {
    let orama = Orama::new().env("ORAMA_METRICS_ADDR", "127.0.0.1:0");
    let dir = &orama.home().join("app");
    let config = |keys: String| format!("name = 'app'\nmain = 'a.js'\n{keys}");
    let first = config(keys(Some("Counter"), &[ADD]));
    write(dir, &[("wrangler.toml", &first), ("a.js", WORKER)]);
    let mut command = orama.command(dir, &["dev", "--http-addr", "127.0.0.1:0"]);
    let mut dev = command.spawn().unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    let mut line_with = async |text: &str| loop {
        let line = tokio::time::timeout(PATIENCE, lines.next_line())
            .await
            .unwrap()
            .unwrap()
            .unwrap();
        if line.contains(text) {
            break line;
        }
    };
    let url = line_with("URL").await.replace("URL", "");
    let count = async || {
        let request = http_client()
            .get(url.trim())
            .header("host", "ns-default.localhost");
        request.send().await.unwrap().text().await.unwrap()
    };
    // Rename, so that the watcher cannot see a half-written file.
    let save = |keys: String| {
        write(orama.home(), &[("saved", &config(keys))]);
        fs::rename(orama.home().join("saved"), dir.join("wrangler.toml")).unwrap();
    };
    line_with("Online").await;
    assert_eq!(count().await, "1");

    save(keys(None, &[ADD, DELETE]));
    line_with("The deploy failed").await;
    assert_eq!(count().await, "2");

    save(keys(Some("Tally"), &[ADD, RENAME]));
    line_with("Online").await;
    assert_eq!(count().await, "3");
    dev.kill().await.unwrap();
}
