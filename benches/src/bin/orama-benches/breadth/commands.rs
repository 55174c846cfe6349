//! Imports and deploys through the CLI.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use orama_tests::{Orama, setting};
use serde_json::json;

use super::cpu::{Stopwatch, children_seconds};
use super::inputs::{ITEMS_TABLE, Inputs};
use super::subject::{GO_WITH_SDK, Subject};
use super::{Row, is_wanted, rounds};

pub(super) async fn measure(subject: &Subject, inputs: &mut Inputs) -> anyhow::Result<Vec<Row>> {
    let large = setting("BREADTH_ROWS", 200_000) as usize;
    let mut rows = Vec::new();
    for count in [large / 10, large] {
        if is_wanted("import") {
            rows.push(imports(subject, inputs, count).await?);
        }
        if is_wanted("kv") {
            rows.push(kv_import(subject, inputs, count / 2).await?);
        }
    }
    if is_wanted("deploy") {
        rows.push(redeploy(subject, inputs).await?);
    }
    Ok(rows)
}

/// The CPU seconds of the node and of the programs that `work` runs.
async fn cost(
    subject: &Subject,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<f64> {
    let node = Stopwatch::start(subject.node.pid())?;
    let before = children_seconds(std::process::id())?;
    work.await?;
    Ok(node.seconds()? + children_seconds(std::process::id())? - before)
}

/// The cost of a command in a new namespace. Its last argument is a file in `dir`.
async fn command(
    subject: &Subject,
    inputs: &mut Inputs,
    dir: &Path,
    args: &[&str],
) -> anyhow::Result<f64> {
    let orama = Orama::for_tenant(&subject.node.tenant(&inputs.letters(12)).await);
    let run = async {
        orama.ok_in(dir, args).await;
        Ok(())
    };
    cost(subject, run).await
}

fn sqlite3(dir: &Path, args: &[&str]) -> anyhow::Result<()> {
    let mut shell = Command::new("sqlite3");
    shell.arg("-bail").args(args).current_dir(dir);
    let status = shell.stdin(Stdio::null()).status().context("sqlite3")?;
    ensure!(status.success(), "sqlite3 {args:?}: {status}");
    Ok(())
}

async fn imports(subject: &Subject, inputs: &mut Inputs, count: usize) -> anyhow::Result<Row> {
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path();
    let database = rusqlite::Connection::open(dir.join("items.db"))?;
    database.execute_batch(&format!("BEGIN; {ITEMS_TABLE}"))?;
    for id in 0..count as i64 {
        let item = inputs.item();
        let values = (id, item.name, item.email, item.price, item.stock, item.note);
        database.execute("INSERT INTO items VALUES (?, ?, ?, ?, ?, ?)", values)?;
    }
    database.execute_batch("COMMIT")?;
    sqlite3(dir, &["items.db", ".output items.sql", ".dump"])?;
    let csv = [".output items.csv", "SELECT * FROM items"];
    sqlite3(dir, &["-csv", "-header", "items.db", csv[0], csv[1]])?;

    let ways = ["sqlite3 reading the dump", "dump", "SQLite file", "CSV"];
    let mut row = Row::new(format!("`db import`, rows: {count}"), ways);
    for round in 0..rounds().min(3) {
        let shell = async { sqlite3(dir, &[&format!("{round}.db"), ".read items.sql"]) };
        row.samples[0].seconds.push(cost(subject, shell).await?);
        let imports: [&[&str]; 3] = [
            &["db", "import", "items.sql"],
            &["db", "import", "items.db"],
            &["db", "import", "--chunked", "--table", "items", "items.csv"],
        ];
        for (args, samples) in imports.into_iter().zip(&mut row.samples[1..]) {
            samples
                .seconds
                .push(command(subject, inputs, dir, args).await?);
        }
    }
    eprintln!("{}", row.line());
    Ok(row)
}

async fn kv_import(subject: &Subject, inputs: &mut Inputs, count: usize) -> anyhow::Result<Row> {
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path();
    let mut pairs = Vec::new();
    let mut csv = "key,value\n".to_owned();
    for id in 0..count {
        let key = format!("{}:{id}", inputs.word());
        let length = inputs.between(10, 200);
        let value = inputs.letters(length);
        writeln!(csv, "{key},{value}")?;
        pairs.push(json!({"key": key, "value": value}));
    }
    fs::write(dir.join("pairs.csv"), csv)?;
    fs::write(dir.join("pairs.json"), serde_json::to_vec(&pairs)?)?;
    let mut row = Row::new(format!("`kv import`, keys: {count}"), ["CSV", "JSON file"]);
    for _ in 0..rounds().min(3) {
        let imports: [&[&str]; 2] = [
            &["db", "import", "--chunked", "--table", "pairs", "pairs.csv"],
            &["kv", "import", "pairs", "pairs.json"],
        ];
        for (args, samples) in imports.into_iter().zip(&mut row.samples) {
            samples
                .seconds
                .push(command(subject, inputs, dir, args).await?);
        }
    }
    eprintln!("{}", row.line());
    Ok(row)
}

async fn redeploy(subject: &Subject, inputs: &mut Inputs) -> anyhow::Result<Row> {
    let orama = Orama::for_tenant(&subject.tenant);
    orama.ok(&["function", "init", "app"]).await;
    let dir = orama.home().join("app");
    fs::remove_file(dir.join("function_test.go"))?;
    let ways = ["first deploy", "redeploy with another variable"];
    let mut row = Row::new("Deploy of a Go function".into(), ways);
    for _ in 0..rounds().min(3) {
        // Each round has a module that the node has not compiled.
        let text = inputs.letters(20);
        let source = format!("{GO_WITH_SDK}\nfunc init() {{ key[0] = {text:?}[len(key)%20] }}\n");
        fs::write(dir.join("function.go"), source)?;
        for samples in &mut row.samples {
            let manifest = format!("name: app\nenv: {{COLOUR: {}}}\n", inputs.letters(20));
            fs::write(dir.join("function.yaml"), manifest)?;
            let deploy = async {
                orama.ok_in(&dir, &["function", "deploy"]).await;
                Ok(())
            };
            samples.seconds.push(cost(subject, deploy).await?);
        }
    }
    eprintln!("{}", row.line());
    Ok(row)
}
