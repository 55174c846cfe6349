//! Files with a content hash stay available across canaries, deploys and rollbacks.

use std::time::{Duration, Instant};

use orama_tests::{Node, Orama, PATIENCE, Reply, raw};
use serde_json::json;

const PUBLIC: &str = "name: app\npublic: true\n";
const CANARY: &[&str] = &["--canary", "10"];

const HASHED: &[&str] = &[
    // Vite
    "assets/about-BVOTS3N4.js",
    "assets/jsx-runtime-Cion_LwB.js",
    "assets/entry.client-BbWivihI.js",
    "assets/chunk-IXMWVLYF-C4J-RDUt.js",
    "assets/head-_D6ozbDD.js.map",
    "assets/manifest-841854f2.js",
    "assets/react-CHdo91hT.svg",
    "assets/über uns-Khbqa-Sq.mjs",
    // webpack
    "static/js/453.8ab44547.chunk.js",
    "static/css/main.20481937.css",
    "static/media/logo.6ce24c58023cc2f8fd88fe9d219db6c6.svg",
    "31d6cfe0d16ae931b73c.woff2",
    // Nuxt
    "_nuxt/D2bdz7ox.js",
    "_nuxt/error-404.0VRc7TZD.css",
    "_nuxt/builds/meta/dd7ce8f9-4084-4c88-bdb8-7085f6edb202.json",
    // Next.js
    "_next/static/chunks/0n.k3~xq_w1zt.js",
    "_next/static/kQzXbuild/_buildManifest.js",
    // Astro
    "_astro/index.astro_astro_type_script_index_0_lang.CddHi3Kr.js",
    "_astro/hero.bwxkqzpt.png",
    // SvelteKit
    "_app/immutable/chunks/Bjy-W4x2.js",
    "_app/immutable/nodes/0.dbj5Z2Yq.js",
];
const UNHASHED: &[&str] = &[
    "app.js",
    "myScript.js",
    "jquery-3.7.1.min.js",
    "assets/user-settings.js",
    "assets/IMG_1234.jpg",
    "assets/team-Portrait.jpg",
    "assets/ääääa.js",
    "prices-20260131.pdf",
    "offer-JohnWick.pdf",
    "3f2a9c1b/notes.txt",
    "3f2a9c1b77",
    "page.3f2a9c1b.html",
    "page.3f2a9c1b.HTM",
    "page.3f2a9c1b.xhtml",
    "_app/version.json",
    "_nuxt/builds/latest.json",
];

struct Site {
    node: Node,
    orama: Orama,
    /// The number of deploys. Each has one script of its own.
    builds: u32,
}

fn script(build: u32) -> String {
    format!("assets/index-BbWivih{build}.js")
}

/// A file's content. `env.ASSETS` reads it in several chunks.
fn content(file: &str) -> String {
    file.repeat(300_000 / file.len())
}

impl Site {
    async fn start() -> Self {
        let node = Node::builder().start().await;
        let orama = Orama::for_tenant(&node.tenant("shop").await);
        Self {
            node,
            orama,
            builds: 0,
        }
    }

    fn write(&self, file: &str, content: &str) {
        let path = self.orama.home().join("app").join(file);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }

    fn add(&self, file: &str) {
        self.write(&format!("public/{file}"), &content(file));
    }

    async fn run(&self, args: &[&str]) {
        let dir = self.orama.home().join("app");
        self.orama
            .ok_in(&dir, &[&["function"], args].concat())
            .await;
    }

    /// Deploys the next build, with the files that were added since the last deploy.
    async fn deploy(&mut self, manifest: &str, flags: &[&str]) {
        self.builds += 1;
        self.add(&script(self.builds));
        self.write("public/index.html", &format!("page {}", self.builds));
        self.write("function.yaml", manifest);
        self.run(&[&["deploy"], flags].concat()).await;
        std::fs::remove_dir_all(self.orama.home().join("app/public")).unwrap();
    }

    async fn get(&self, file: &str, canary: u8) -> Reply {
        let url = reqwest::Url::parse(&format!("{}/v1/invoke/shop/app/{file}", self.node.url()));
        let request = format!(
            "GET {} HTTP/1.1\r\nHost: localhost\r\nAccept: text/html\r\nOrama-Canary: {canary}\r\n\
             Connection: close\r\n\r\n",
            url.unwrap().path()
        );
        raw::exchange(self.node.addr(), request.as_bytes())
            .await
            .unwrap()
    }

    /// The builds whose scripts a client of the stable version (0) or the canary (1) gets.
    async fn scripts(&self, canary: u8) -> Vec<u32> {
        let mut served = Vec::new();
        for build in 1..=self.builds {
            if self.get(&script(build), canary).await.text() == content(&script(build)) {
                served.push(build);
            }
        }
        served
    }
}

fn keeping(secs: u32) -> String {
    format!("{PUBLIC}spa: true\nkeep_hashed_assets_sec: {secs}\n")
}

#[tokio::test(flavor = "multi_thread")]
async fn only_hashed_names_fall_back() {
    let mut site = Site::start().await;
    HASHED
        .iter()
        .chain(UNHASHED)
        .for_each(|file| site.add(file));
    site.deploy(PUBLIC, &[]).await;
    site.write("public/_headers", "/*\n  X-Build: 2\n");
    site.write("public/_redirects", "/static/* /index.html 404\n");
    site.write(&format!("public/{}", script(1)), "its own");
    site.deploy(&keeping(3600), &[]).await;
    for file in HASHED {
        let reply = site.get(file, 0).await.expect(200);
        assert!(reply.text() == content(file), "{file}");
        assert_eq!(reply.header("x-build"), "2");
    }
    for file in UNHASHED {
        assert!(site.get(file, 0).await.text() == "page 2", "{file}");
    }
    assert_eq!(site.get(&script(1), 0).await.text(), "its own");
}

#[tokio::test(flavor = "multi_thread")]
async fn deploys_keep_files_within_the_limits() {
    let mut site = Site::start().await;
    site.deploy("name: app\n", &[]).await;
    site.deploy(&keeping(3600), &[]).await;
    assert_eq!(site.scripts(0).await, [2], "the first was private");
    site.deploy(PUBLIC, &[]).await;
    assert_eq!(site.scripts(0).await, [3], "off by default");
    site.deploy(&keeping(3600), &[]).await;
    assert_eq!(site.scripts(0).await, [3, 4], "nothing comes back");
    for _ in 5..=7 {
        site.deploy(&keeping(3600), &[]).await;
    }
    assert_eq!(site.scripts(0).await, [4, 5, 6, 7]);
    site.run(&["rollback", "app"]).await;
    assert_eq!(site.get("", 0).await.text(), "page 6");
    assert_eq!(site.scripts(0).await, [4, 5, 6, 7]);
    site.deploy(&keeping(1), &[]).await;
    let deadline = Instant::now() + PATIENCE;
    while site.scripts(0).await != [8] {
        assert!(Instant::now() < deadline, "the files never expired");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_and_the_stable_version_share_their_files() {
    let mut site = Site::start().await;
    site.deploy(PUBLIC, &[]).await;
    site.deploy(PUBLIC, &[]).await;
    site.deploy(&keeping(0), CANARY).await;
    for (canary, page) in [(0, "page 2"), (1, "page 3")] {
        assert_eq!(site.get("", canary).await.text(), page);
        assert_eq!(site.scripts(canary).await, [2, 3]);
    }
    site.run(&["abort", "app"]).await;
    assert_eq!(site.scripts(0).await, [2]);
    site.deploy(PUBLIC, CANARY).await;
    site.run(&["promote", "app"]).await;
    assert_eq!(site.scripts(0).await, [2, 4]);
    for build in 5..=7 {
        site.deploy(PUBLIC, CANARY).await;
        site.run(&["abort", "app"]).await;
        assert!(site.scripts(0).await.contains(&build));
    }
    // Aborted versions do not displace the stable version.
    site.deploy(&keeping(0), CANARY).await;
    assert_eq!(site.scripts(1).await, [4, 6, 7, 8]);
    site.run(&["promote", "app"]).await;
    assert_eq!(site.scripts(0).await, [8]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrangler_project_keeps_files_by_default() {
    let mut site = Site::start().await;
    let code = "export default { fetch: (request, env) => env.ASSETS.fetch(request) };";
    site.write("index.js", code);
    // First through `env.ASSETS`. Then from the gateway, which must not publish the files that the Worker guarded.
    for (pattern, builds) in [("/*", [1, 2]), ("/api/*", [3, 4])] {
        let assets = json!({
            "directory": "public",
            "binding": "ASSETS",
            "not_found_handling": "single-page-application",
            "run_worker_first": [pattern],
        });
        let config = json!({"name": "app", "main": "index.js", "assets": assets});
        site.write("wrangler.json", &config.to_string());
        site.add("removed.js");
        site.add("removed.3f2a9c1b.js");
        site.deploy("wrangler: true\n", &[]).await;
        // A rewrite must not reach the other files of the archive that has the hashed file.
        site.write("public/_redirects", "/*.3f2a9c1b.js /:splat.js 200\n");
        site.deploy("wrangler: true\n", &[]).await;
        assert_eq!(site.scripts(0).await, builds);
        for file in ["removed.js", "removed.3f2a9c1b.js"] {
            assert_eq!(
                site.get(file, 0).await.text(),
                format!("page {}", builds[1])
            );
        }
    }
    site.deploy("wrangler: true\nkeep_hashed_assets_sec: 0\n", &[])
        .await;
    assert_eq!(site.scripts(0).await, [5]);
}
