//! KV and R2 across killed nodes, backups, erasure and upgrades.

use std::cell::Cell;
use std::process::Command;

use orama_tests::cluster::{Cluster, Options};

use super::*;

/// The value of a write, which repeats its number. Odd numbers are stored in files.
fn value(number: u64) -> Vec<u8> {
    number
        .to_le_bytes()
        .repeat(if number % 2 == 1 { LARGE / 8 } else { 4 })
}

fn number_of(bytes: &[u8]) -> u64 {
    let number = u64::from_le_bytes(bytes[..8].try_into().unwrap());
    assert!(bytes == value(number), "write {number} is damaged");
    number
}

/// The model of a key that has one client. `None` is a delete.
#[derive(Debug, Default)]
struct Key {
    current: Option<u64>,
    /// Writes without a response, which may take effect at any later time.
    unknown: Vec<Option<u64>>,
}

impl Key {
    async fn write(&mut self, via: &Tenant, name: &str, number: Option<u64>) -> bool {
        let request = match number {
            Some(number) => via.request(Method::PUT, &path(name)).body(value(number)),
            None => via.request(Method::DELETE, &path(name)),
        };
        let is_acknowledged = request.send().await.is_ok_and(|it| it.status() == 200);
        if is_acknowledged {
            self.current = number;
        } else {
            self.unknown.push(number);
        }
        is_acknowledged
    }

    /// Checks the key against the model. Returns `None` if the node is unavailable.
    async fn read(&mut self, via: &Tenant, name: &str) -> Option<()> {
        let response = via.request(Method::GET, &path(name)).send().await.ok()?;
        let found = match response.status().as_u16() {
            200 => Some(number_of(&response.bytes().await.ok()?)),
            404 => None,
            _ => return None,
        };
        if found != self.current {
            let at = self
                .unknown
                .iter()
                .position(|write| *write == found)
                .unwrap_or_else(|| panic!("{name} has {found:?}, expected {self:?}"));
            self.current = self.unknown.remove(at);
        }
        Some(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_acknowledged_is_lost_while_nodes_are_killed() {
    let mut cluster = Cluster::start(3, Options::default()).await;
    let shop = cluster.node(0).tenant("shop").await;
    let gateways = [0, 1, 2].map(|i| cluster.node(i).client_for(&shop));
    let writes = Cell::new(0u64);
    let is_done = Cell::new(false);
    let seed = seed();
    let client = async |id: u64| {
        let mut rng = Rng::new(seed ^ id);
        let mut keys = Vec::from_iter((0..8).map(|n| (format!("{id}/{n}"), Key::default())));
        while !is_done.get() {
            let via = &gateways[rng.below(3) as usize];
            let (name, key) = &mut keys[rng.below(8) as usize];
            if key.read(via, name).await.is_some() {
                let number = (rng.below(5) > 0).then(|| rng.draw());
                let is_acknowledged = key.write(via, name, number).await;
                writes.set(writes.get() + u64::from(is_acknowledged));
            }
            tokio::time::sleep(Duration::from_millis(rng.below(40))).await;
        }
        keys
    };
    let progress = async || {
        let goal = writes.get() + 20;
        until("writes succeed", async || writes.get() >= goal).await;
    };
    let faults = async {
        for victim in (0..3usize).cycle().take(size(3, 15)) {
            progress().await;
            cluster.kill(victim);
            progress().await;
            cluster.start_node(victim).await;
        }
        is_done.set(true);
    };
    let (keys, ()) = tokio::join!(join_all([client(1), client(2), client(3)]), faults);
    let deadline = Instant::now() + PATIENCE;
    let mut files = 0;
    for (name, mut key) in keys.into_iter().flatten() {
        for via in &gateways {
            while key.read(via, &name).await.is_none() {
                assert!(Instant::now() < deadline, "{name} cannot be read");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        files += usize::from(key.current.is_some_and(|number| number % 2 == 1));
    }
    until("the quota counts only current values", async || {
        let listed = gateways[0].get("/v1/storage/files?prefix=").await;
        listed.json()["total_bytes"] == files * (LARGE + SALT)
    })
    .await;
}

fn operator(node: &Node) -> Orama {
    Orama::new()
        .env("ORAMA_API_URL", node.url())
        .env("ORAMA_ADMIN_TOKEN", node.admin_token())
        .env("ORAMA_BACKUP_KEY", STANDARD.encode([7u8; 32]))
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_during_overwrites_restores_one_moment() {
    const KEYS: u64 = 5;
    let (node, new_node) = tokio::join!(Node::start(), Node::start());
    let shop = node.tenant("shop").await;
    // The quota has no room for replaced content.
    set_limits(&node, json!({"file_bytes": "1MiB"})).await;
    let dir = node.scratch().join("backup").display().to_string();
    let writes = Cell::new(0u64);
    let is_done = Cell::new(false);
    let overwrite = async {
        while !is_done.get() {
            let number = writes.get();
            put(&shop, &(number % KEYS).to_string(), &value(number))
                .await
                .expect(200);
            writes.set(number + 1);
            // Without a pause, a slow backup would have thousands of replaced files to copy.
            tokio::time::sleep(Duration::from_millis(number / 10)).await;
        }
    };
    let backup = async {
        until("keys are overwritten", async || writes.get() > 40).await;
        let acknowledged = writes.get() - 1;
        operator(&node).ok(&["backup", &dir]).await;
        is_done.set(true);
        acknowledged
    };
    let ((), acknowledged) = tokio::join!(overwrite, backup);

    operator(&new_node).ok(&["restore", &dir]).await;
    let restored = operator(&node)
        .json(&["restore", &dir, "-n", "shop", "--as", "copy"])
        .await;
    let mut copy = shop.with_credential(restored["api_keys"]["copy"].as_str().unwrap());
    copy.namespace = "copy".into();
    for tenant in [new_node.client_for(&shop), copy] {
        assert_eq!(tenant.get("/v1/storage/files").await.json()["count"], 0);
        let mut numbers = Vec::new();
        for key in (0..KEYS).map(|key| key.to_string()) {
            numbers.push(number_of(&get(&tenant, &key).await.unwrap()));
            delete(&tenant, &key).await;
            number_of(&get(&shop, &key).await.unwrap());
        }
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(numbers[0]..numbers[0] + KEYS));
        assert!(numbers[0] + KEYS > acknowledged);
        assert_eq!(used(&tenant).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_the_namespace_erases_its_objects() {
    const MARKER: &str = "erase-this-value";
    let node = Node::builder()
        .env("ORAMA_ERASURE_DEADLINE", "10s")
        .start()
        .await;
    let shop = node.tenant("shop").await;
    for (key, count) in [("small", 1), ("large", 5000), ("large", 6000)] {
        put(&shop, key, MARKER.repeat(count).as_bytes())
            .await
            .expect(200);
    }
    let search = || {
        Command::new("grep")
            .args(["-rqs", MARKER])
            .arg(node.data_dir())
            .status()
            .unwrap()
            .code()
    };
    assert_eq!(search(), Some(0));
    operator(&node)
        .ok(&["namespace", "delete", "shop", "--force"])
        .await;
    until("no file has the values", async || search() == Some(1)).await;
}
