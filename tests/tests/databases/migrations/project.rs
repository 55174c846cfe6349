//! A folder of migrations, and the namespace that it is applied to.

use std::fs;

use orama_tests::sql::Database;
use orama_tests::sql::replicas::dump;
use orama_tests::{Node, Orama, Tenant};
use serde_json::Value;

pub struct Project {
    pub orama: Orama,
    pub database: Database,
}

impl Project {
    pub async fn new(node: &Node, namespace: &str) -> Self {
        Self::of(&node.tenant(namespace).await)
    }

    pub fn of(tenant: &Tenant) -> Self {
        Self {
            orama: Orama::for_tenant(tenant),
            database: Database::for_tenant(tenant),
        }
    }

    pub fn write(&self, name: &str, text: &str) {
        let path = self.orama.home().join("migrations").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    pub fn rename(&self, from: &str, to: &str) {
        let dir = self.orama.home().join("migrations");
        fs::rename(dir.join(from), dir.join(to)).unwrap();
    }

    pub fn remove(&self, name: &str) {
        fs::remove_file(self.orama.home().join("migrations").join(name)).unwrap();
    }

    pub fn clear(&self) {
        fs::remove_dir_all(self.orama.home().join("migrations")).unwrap();
    }

    pub async fn import(&self, sql: &str) {
        fs::write(self.orama.home().join("data.sql"), sql).unwrap();
        self.orama.ok(&["db", "import", "data.sql"]).await;
    }

    /// Returns the applied files, separated by spaces.
    pub async fn migrate(&self) -> String {
        let report = self.orama.json(&["db", "migrate"]).await;
        let names = report["applied"]
            .as_array()
            .unwrap()
            .iter()
            .map(|name| name.as_str().unwrap());
        Vec::from_iter(names).join(" ")
    }

    /// Asserts that `orama db migrate` fails with these words, and that it changes nothing.
    pub async fn rejects(&self, words: &str) {
        let before = dump(&self.database, "linearizable").await;
        let output = self.orama.run(&["db", "migrate"]).await.expect_code(1);
        assert!(output.stderr.contains(words), "{words}: {output:?}");
        assert_eq!(dump(&self.database, "linearizable").await, before);
    }

    pub async fn value(&self, sql: &str) -> Value {
        self.database.value(sql, Vec::new()).await
    }
}
