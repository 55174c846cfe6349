//! The commands in README.md and docs/ work as written. `orama_tests::documented` lists the few exceptions.
//!
//! A page of docs/ runs in an empty directory after the cluster guide's section "Three nodes", with `ORAMA_API_URL`,
//! `ORAMA_ADMIN_TOKEN` and `ORAMA_TOKEN` set. All pages share the same nodes.

use std::path::Path;

use orama_tests::documented::{commands, run};
use orama_tests::{guests, orama_binary};

/// A page, and the heading of one of its sections.
type Section = (&'static str, &'static str);

// These sections start their own nodes, so they run apart from the rest of their page.
const THREE_NODES: Section = ("docs/operations/cluster.md", "Three nodes");
const ONE_NODE: Section = ("docs/operations/single-node.md", "Starting a node by hand");

fn script_of((page, heading): Section) -> String {
    let section = commands(page).into_iter().find(|part| part.name == heading);
    section.expect(heading).script
}

#[tokio::test]
async fn the_readmes_function_stores_and_returns_a_visit() {
    const INSTRUCTION: &str = "# Replace function.go with the function above.";
    let readme = concat!(env!("CARGO_MANIFEST_DIR"), "/../README.md");
    let readme = std::fs::read_to_string(readme).unwrap();
    let (_, rest) = readme.split_once("```go\n").unwrap();
    let (function, _) = rest.split_once("```").unwrap();
    let parts = commands("README.md");
    let script: String = parts.into_iter().map(|part| part.script).collect();
    assert!(script.contains(INSTRUCTION), "{script}");
    let write_function = format!("cat > function.go <<'GO'\n{function}GO");
    let script = script.replace(INSTRUCTION, &write_function);
    if let Some(output) = run("the README", &orama_binary(), &script).await {
        let visits = r#"[{"name":"World"}]"#;
        assert!(output.contains(visits), "{output}");
    }
}

#[tokio::test]
async fn a_node_started_by_hand_runs_a_function() {
    if let Some(output) = run("a single node", &orama_binary(), &script_of(ONE_NODE)).await {
        assert!(output.contains("Hello, World!"), "{output}");
    }
}

#[tokio::test]
async fn the_tutorial_works() {
    let parts = commands("docs/getting-started.md");
    let script: String = parts.into_iter().map(|part| part.script).collect();
    if let Some(output) = run("the tutorial", &orama_binary(), &script).await {
        assert!(output.contains("added note 2"), "{output}");
    }
}

#[tokio::test]
async fn the_orders_example_ships_one_order_and_refunds_another() {
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/orders");
    let mut script = format!("cp -r '{example}/.' .\n");
    for part in commands("examples/orders/README.md") {
        script += &part.script;
    }
    if let Some(output) = run("the orders example", &orama_binary(), &script).await {
        let has_line = |words: [&str; 2]| {
            let mut lines = output.lines();
            lines.any(|line| words.iter().all(|word| line.contains(word)))
        };
        assert!(has_line(["order-1", "Z123"]), "{output}");
        assert!(has_line(["order-2", "refunded"]), "{output}");
    }
}

#[tokio::test]
async fn the_seats_example_sells_a_seat_once() {
    const AWAIT_DEPLOY: &str = "until grep -q 'Watching' terminal.log; do sleep 0.1; done\n";
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/seats");
    let parts = commands("examples/seats/README.md");
    let [start, requests] = &parts[..] else {
        panic!("{parts:?}");
    };
    let script = format!(
        "cp -r '{example}/.' .\n{}{AWAIT_DEPLOY}{}",
        start.script, requests.script
    );
    if let Some(output) = run("the seats example", &orama_binary(), &script).await {
        let booking = r#"{"show":"hamlet","id":"first","seat":"C4","name":"Ada"}"#;
        assert_eq!(output.matches(booking).count(), 2, "{output}");
        assert!(output.contains("Someone else has booked"), "{output}");
        assert!(output.contains(r#""sold":{"C4":"Ada"}"#), "{output}");
    }
}

/// Resets the working directory, and the namespace and function of "Three nodes", before each page.
const RESET: &str = r#"
cd "$(mktemp -d)"
orama namespace delete shop --force
export ORAMA_TOKEN="$(orama namespace create shop --json | sed 's/.*"api_key":"\([^"]*\)".*/\1/')"
orama function deploy "$cluster_dir/hello" --no-build
"#;
/// These pages remove nodes, so they run last, in this order.
const DESTRUCTIVE_PAGES: [&str; 2] = ["docs/operations/cluster.md", "docs/operations/backup.md"];

#[tokio::test]
async fn each_page_works_on_three_nodes() {
    let mut script = script_of(THREE_NODES) + "cluster_dir=$PWD\n";
    let mut pages = Vec::new();
    for section in ["docs/guides", "docs/operations", "docs/reference"] {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("..")
            .join(section);
        for entry in std::fs::read_dir(dir).unwrap() {
            let name = entry.unwrap().file_name();
            pages.push(format!("{section}/{}", name.display()));
        }
    }
    pages.sort_by_key(|page| {
        let last = DESTRUCTIVE_PAGES
            .iter()
            .position(|destructive| destructive == page);
        (last.map_or(0, |position| position + 1), page.clone())
    });
    let mut pages_with_commands = 0;
    for page in pages {
        let mut parts = commands(&page);
        parts.retain(|part| {
            ![THREE_NODES, ONE_NODE]
                .iter()
                .any(|&(path, heading)| path == page && heading == part.name)
        });
        if parts.is_empty() {
            continue;
        }
        pages_with_commands += 1;
        let page_script: String = parts.into_iter().map(|part| part.script).collect();
        script += &if DESTRUCTIVE_PAGES.contains(&&*page) {
            // Do not use a subshell: these pages stop nodes, which are background jobs of this shell.
            format!("{RESET}{page_script}")
        } else {
            // A subshell keeps the page's variables from leaking.
            format!("({RESET}{page_script})\n")
        };
    }
    assert!(pages_with_commands > 5, "{pages_with_commands}");
    guests::prepare_go_for_http();
    run("docs/", &orama_binary(), &script).await;
}
