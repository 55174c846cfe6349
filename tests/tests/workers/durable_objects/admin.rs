//! Listing, reading, exporting and deleting objects.

use std::fs;

use orama_proto::ErrorCode;
use orama_tests::{Node, Orama, Tenant, eventually};
use reqwest::Method;
use serde_json::{Value, json};

use crate::projects::{fails, write};

const CLASSES: &str = "/v1/durable-objects/classes";
const ROOM: &str = "/v1/durable-objects/classes/app/Room";
const CONFIG: &str = "name = 'app'
main = 'a.js'
durable_objects.bindings = [{ name = 'ROOM', class_name = 'Room' }]
migrations = [{ tag = 'v1', new_sqlite_classes = ['Room'] }]";

/// Calls a method of the object with a name.
const WORKER: &str = r#"import { DurableObject } from "cloudflare:workers";
export class Room extends DurableObject {
  calls = 0;
  async next() {
    const count = ((await this.ctx.storage.get("count")) ?? 0) + 1;
    await this.ctx.storage.put("count", count);
    return `${count} ${++this.calls}`;
  }
  async fill() {
    await this.ctx.storage.put({
      "user:1": { name: "Ada" },
      "user:2": new Map([["raw", new Uint8Array([1, 2])]]),
      "user;": "\u001b[2J\u202e",
    });
    await this.ctx.storage.setAlarm(4102444800000);
  }
  grow() {
    const { sql } = this.ctx.storage;
    sql.exec("CREATE TABLE notes (body)");
    for (let n = 0; n < 50; n++) sql.exec("INSERT INTO notes VALUES (randomblob(100000))");
    sql.exec("INSERT INTO notes VALUES (zeroblob(100000))");
  }
  ring() {
    return this.ctx.storage.setAlarm(Date.now());
  }
  alarm() {
    throw new Error("out of order");
  }
}
export default {
  async fetch(request, { ROOM }) {
    const { name, method } = await request.json();
    return new Response(String(await ROOM.getByName(name)[method]()));
  },
};"#;

/// A namespace with the Worker `app`.
struct App {
    node: Node,
    tenant: Tenant,
    orama: Orama,
}

fn words(command: &str) -> Vec<&str> {
    let mut words = vec!["durable-object"];
    words.extend(command.split(' '));
    words
}

impl App {
    async fn start() -> Self {
        let node = Node::start().await;
        let tenant = node.tenant("shop").await;
        let orama = Orama::for_tenant(&tenant);
        let app = Self {
            node,
            tenant,
            orama,
        };
        app.deploy().await;
        app
    }

    async fn deploy(&self) {
        let dir = self.orama.home().join("app");
        write(&dir, &[("wrangler.toml", CONFIG), ("a.js", WORKER)]);
        self.orama.ok_in(&dir, &["function", "deploy"]).await;
    }

    async fn call(&self, name: &str, method: &str) -> String {
        let input = json!({"name": name, "method": method}).to_string();
        let reply = self.tenant.invoke("app", input).await.expect(200);
        reply.text().to_owned()
    }

    async fn run(&self, command: &str) -> String {
        self.orama.ok_in(self.orama.home(), &words(command)).await
    }

    async fn json(&self, command: &str) -> Value {
        self.orama.json(&words(command)).await
    }

    async fn fails(&self, command: &str, message: &str) {
        fails(&self.orama, self.orama.home(), &words(command), &[message]).await;
    }

    /// Reads a list in pages of one item, and returns a field of each.
    async fn pages(&self, path: &str, list: &str, field: &str) -> Vec<String> {
        let mut found = Vec::new();
        let mut after = String::new();
        loop {
            let path = format!("{ROOM}/{path}limit=1{after}");
            let page = self.tenant.get(&path).await.expect(200).json();
            let items = page[list].as_array().unwrap();
            assert!(items.len() <= 1, "{page}");
            found.extend(
                items
                    .iter()
                    .map(|it| it[field].as_str().unwrap().to_owned()),
            );
            let Some(next) = page["next"].as_str() else {
                return found;
            };
            after = format!("&after={next}");
        }
    }

    async fn audited(&self, action: &str) -> String {
        eventually(async || {
            let log = self.tenant.get(&format!("/v1/audit?action={action}")).await;
            let text = log.text().to_owned();
            if text.contains("app/Room") {
                Ok(text)
            } else {
                Err(text)
            }
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn classes_objects_and_keys_are_listed() {
    let app = App::start().await;
    app.call("a", "fill").await;
    app.call("a", "next").await;
    app.call("b\u{1b}[2J", "next").await;

    let list = app.json("list").await;
    let class = &list["classes"][0];
    assert_eq!(class["class"], "Room");
    assert_eq!(class["objects"], 2);
    assert_eq!(class["declared"], true);
    assert!((1..list["limit_bytes"].as_u64().unwrap()).contains(&list["bytes"].as_u64().unwrap()));

    let mut names = app.pages("objects?", "objects", "name").await;
    names.sort();
    assert_eq!(names, ["a", "b\u{1b}[2J"]);
    let table = app.run("list app Room").await;
    assert!(table.contains("2100-01-01T00:00:00Z"), "{table}");
    assert!(!table.contains('\u{1b}'), "{table}");

    let path = "object/keys?name=a&prefix=user:&";
    let values = app.pages(path, "keys", "value").await;
    let map = r#"Map {"raw" => Uint8Array(2) <0102>}"#;
    assert_eq!(values, [r#"{"name":"Ada"}"#, map]);
    let table = app.run("keys app Room --name a").await;
    assert_eq!(table.lines().count(), 5, "{table}");
    assert!(!table.contains(['\u{1b}', '\u{202e}']), "{table}");

    let objects = app.json("list app Room").await;
    let mut objects = objects["objects"].as_array().unwrap().iter();
    let id = objects.find(|it| it["name"] == "a").unwrap()["id"].as_str();
    let by_id = format!("keys app Room --id {}", id.unwrap());
    assert_eq!(app.run(&by_id).await, table);

    let foreign_id = format!("keys app Room --id {}", "0".repeat(64));
    for (command, message) in [
        ("list app Hall", "no Durable Object class"),
        ("keys app Room --name c", "stored nothing"),
        ("keys app Room --id 12", "64 hexadecimal digits"),
        (foreign_id.as_str(), "does not belong"),
    ] {
        app.fails(command, message).await;
    }
    for path in [
        "objects?limit=few",
        "object/keys",
        "object/keys?name=a&after=!",
    ] {
        app.tenant.get(&format!("{ROOM}/{path}")).await.expect(400);
    }
    let other = app.node.tenant("other").await;
    assert_eq!(other.get(CLASSES).await.json()["classes"], json!([]));
    other.get(&format!("{ROOM}/objects")).await.expect(404);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_alarm_is_listed_with_its_retry() {
    let app = App::start().await;
    app.call("a", "ring").await;
    let object = eventually(async || {
        let object = app.json("list app Room").await["objects"][0].clone();
        if object["alarm_failures"].as_u64() > Some(0) {
            Ok(object)
        } else {
            Err(object.to_string())
        }
    })
    .await;
    let time = |field: &str| object[field].as_i64().unwrap();
    assert!(time("alarm_retry") > time("alarm"), "{object}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_is_a_valid_sqlite_file() {
    let app = App::start().await;
    let file = app.orama.home().join("a.db");
    let export = "export app Room a.db --name a";
    app.call("a", "next").await;
    app.fails(export, "no SQL database").await;
    assert!(!file.exists());

    app.call("a", "grow").await;
    app.run(export).await;
    assert!(fs::metadata(&file).unwrap().len() > 5_000_000);
    let database = rusqlite::Connection::open(&file).unwrap();
    let query = |sql: &str| -> String { database.query_row(sql, [], |row| row.get(0)).unwrap() };
    assert_eq!(query("PRAGMA integrity_check"), "ok");
    assert_eq!(
        query("SELECT '' || sum(length(body)) FROM notes"),
        "5100000"
    );
    app.fails(export, "--force").await;
    app.audited("durable_object.export").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_an_object_resets_it_and_needs_the_admin_scope() {
    let app = App::start().await;
    app.call("ada", "fill").await;
    app.call("ada", "next").await;
    app.call("bob", "next").await;

    let operator = Orama::new()
        .env("ORAMA_API_URL", app.node.url())
        .env("ORAMA_ADMIN_TOKEN", app.node.admin_token());
    let create = ["key", "create", "-n", "shop", "--scope", "read"];
    let key = operator.json(&create).await;
    let reader = app.tenant.with_credential(key["api_key"].as_str().unwrap());
    reader.get(CLASSES).await.expect(200);
    for path in ["/object?name=ada", "?confirm=Room"] {
        let path = format!("{ROOM}{path}");
        reader.call(Method::DELETE, &path, "").await.expect(403);
    }
    app.fails("delete app Room --name ada", "--force").await;

    let delete = "delete app Room --name ada --force";
    let deleted = app.json(delete).await;
    assert_eq!(deleted["existed"], true);
    assert_eq!(app.json(delete).await["existed"], false);
    assert_eq!(app.pages("objects?", "objects", "name").await, ["bob"]);
    assert_eq!(app.call("ada", "next").await, "1 1");
    let log = app.audited("durable_object.delete").await;
    assert!(log.contains(deleted["id"].as_str().unwrap()), "{log}");
    assert!(!log.contains("\"ada\""), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_class_is_deleted_only_once_it_is_undeclared_and_confirmed() {
    let app = App::start().await;
    app.call("a", "next").await;
    app.call("b", "next").await;
    let delete = "delete-class app Room --force";
    app.fails(delete, "still declares").await;
    app.orama.ok(&["function", "disable", "app"]).await;
    app.fails(delete, "still declares").await;

    let deleted = app.tenant.call(Method::DELETE, "/v1/functions/app", "");
    deleted.await.expect(200);
    assert_eq!(app.json("list").await["classes"][0]["declared"], false);
    assert_eq!(
        app.run("delete app Room --name b --force").await.trim(),
        "Deleted."
    );
    let unconfirmed = app.tenant.call(Method::DELETE, ROOM, "").await;
    unconfirmed.expect_error(ErrorCode::ConfirmationRequired, &["confirm=Room"]);
    app.fails("delete-class app Room", "--force").await;
    assert_eq!(app.json("list").await["classes"][0]["objects"], 1);

    app.run(delete).await;
    assert_eq!(app.json("list").await["classes"], json!([]));
    app.audited("durable_object.delete_class").await;
    app.deploy().await;
    assert_eq!(app.call("a", "next").await, "1 1");
}
