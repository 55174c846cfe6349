//! The CPU time of a server-rendered page on Orama and on workerd, for the starters of `scripts/build-frameworks`.
//!
//! `PAGES_ROUNDS` (5) and `PAGES_MILLIS` (2000) set the length. `PAGES_DIR` (`target/frameworks`) holds the starters.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use orama_benches::nodes;
use orama_benches::report::Comparison;
use orama_benches::runtimes::Runtime;
use orama_benches::statistics::{format_duration, median};
use orama_tests::{Orama, http_client, setting};

use crate::cluster::idle::cpu_seconds;

const CONNECTIONS: usize = 8;
const COMPARISON: Comparison = Comparison {
    measure: "CPU time, lower is better",
    baseline: "workerd",
    method: "[Framework starter](#server-rendered-pages)",
};
/// V8 compiles the hot code during these rounds.
const WARM_UP_ROUNDS: u64 = 2;
/// Each starter's name, its main module after Wrangler's build, and its compatibility flags.
const STARTERS: [(&str, &str, &[&str]); 4] = [
    ("Astro", "entry.mjs", &["nodejs_compat"]),
    ("SvelteKit", "_worker.js", &["nodejs_als"]),
    ("React Router", "index.js", &["nodejs_compat"]),
    (
        "Nuxt",
        "index.js",
        &["nodejs_compat", "no_nodejs_compat_v2"],
    ),
];
/// SvelteKit looks up each page in `caches`, for which workerd needs a service.
const EMPTY_CACHE: &str = r#"(name = "cache", worker = (compatibilityDate = "2026-06-01", modules = [(name = "cache",
  esModule = "export default { fetch: () => new Response(null, { status: 504, headers: { 'CF-Cache-Status': 'MISS' } }) }"
)])),"#;

pub(crate) async fn section() -> anyhow::Result<String> {
    let rounds = setting("PAGES_ROUNDS", 5).max(1);
    let duration = Duration::from_millis(setting("PAGES_MILLIS", 2_000));
    let default = Path::new(env!("CARGO_MANIFEST_DIR")).join("../target/frameworks");
    let built = std::env::var_os("PAGES_DIR")
        .map_or(default, PathBuf::from)
        .canonicalize()
        .context("no starters; use benches/run")?;
    let path = format!("{}/node/bin:{}", built.display(), std::env::var("PATH")?);
    let cluster = nodes::start_cluster(1, &["--base-domain=example.com"]).await;
    let node = cluster.node(0);
    let mut text = format!(
        "## Server-rendered pages\n\n\
         The home page of each [framework starter](../tests/guests/workers/frameworks), on {CONNECTIONS} connections. \
         workerd runs Wrangler's bundle directly, without Miniflare or its asset router. The figures are user and \
         system time of the server's process: medians of {rounds} interleaved rounds of {duration:?}, after \
         {WARM_UP_ROUNDS} rounds to warm up.\n\n\
         | CPU time per page | Orama | workerd | Ratio |\n|---|---|---|---|\n"
    );
    let mut headlines = String::new();
    for (name, main, flags) in STARTERS {
        let id = name.to_lowercase().replace(' ', "-");
        let project = built.join(&id);
        let host = format!("ns-{id}.example.com");
        let cli = Orama::for_tenant(&node.tenant(&id).await).env("PATH", &path);
        cli.ok_in(&project, &["function", "deploy", "--skip-unsupported"])
            .await;
        let workerd = start_workerd(&project, &path, main, flags)
            .await
            .context(name)?;
        let servers = [(node.addr(), node.pid()), (workerd.addr, workerd.pid())];
        let mut samples = [Vec::new(), Vec::new()];
        for round in 0..WARM_UP_ROUNDS + rounds {
            for (&(addr, pid), samples) in servers.iter().zip(&mut samples) {
                let before = cpu_seconds(pid)?;
                let count = load(addr, &host, duration).await.context(name)?;
                if round >= WARM_UP_ROUNDS {
                    samples.push((cpu_seconds(pid)? - before) / f64::from(count));
                }
            }
        }
        let seconds = samples.map(median);
        let ratio = seconds[0] / seconds[1];
        let [own, baseline] = seconds.map(|it| format_duration(Duration::from_secs_f64(it)));
        writeln!(text, "| {name} | {own} | {baseline} | {ratio:.2} |")?;
        headlines += &COMPARISON.headline(&format!("Page of {name}"), ratio);
    }
    Ok(format!("{text}\n{headlines}"))
}

/// Requests the page for this long, and returns how often. `orama_benches::load` cannot read streaming responses.
async fn load(addr: SocketAddr, host: &str, duration: Duration) -> anyhow::Result<u32> {
    let client = http_client();
    let end = Instant::now() + duration;
    let counts = try_join_all((0..CONNECTIONS).map(async |_| {
        let mut count = 0_u32;
        while count == 0 || Instant::now() < end {
            let request = client.get(format!("http://{addr}/")).header("host", host);
            let response = request.header("accept", "text/html").send().await?;
            let page = response.text().await?;
            ensure!(page.contains("<h1>Hello, stranger<"), "wrong page: {page}");
            count += 1;
        }
        anyhow::Ok(count)
    }));
    Ok(counts.await?.into_iter().sum())
}

async fn start_workerd(
    project: &Path,
    path: &str,
    main: &str,
    flags: &[&str],
) -> anyhow::Result<Runtime> {
    let dir = tempfile::tempdir()?;
    // Like the builds of the starters, Wrangler gets no network.
    let output = Command::new("unshare")
        .args(["-rn", "../node_modules/.bin/wrangler"])
        .args(["deploy", "--dry-run", "--outdir"])
        .arg(dir.path())
        .current_dir(project)
        .env("PATH", path)
        .env("XDG_CONFIG_HOME", dir.path().join("config"))
        .env("WRANGLER_SEND_METRICS", "false")
        .env("WRANGLER_HIDE_BANNER", "true")
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let module = |name: &Path| format!("(name = {name:?}, esModule = embed {name:?})");
    // The first module is the main one.
    let mut modules = vec![module(Path::new(main))];
    let mut files = vec![dir.path().to_owned()];
    while let Some(file) = files.pop() {
        let name = file.strip_prefix(dir.path())?;
        if file.is_dir() {
            for entry in file.read_dir()? {
                files.push(entry?.path());
            }
        } else if name != Path::new(main)
            && name.extension().is_some_and(|it| it == "js" || it == "mjs")
        {
            modules.push(module(name));
        }
    }
    let worker = format!(
        r#"modules = [{}], compatibilityDate = "2026-06-01", compatibilityFlags = {flags:?},
        bindings = [(name = "GREETING", text = "Hello")], cacheApiOutbound = "cache""#,
        modules.join(", ")
    );
    Runtime::workerd_in(dir, &worker, EMPTY_CACHE).await
}
