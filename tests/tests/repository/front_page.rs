//! The README's figures are those of the benchmark results.

use std::path::Path;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// The cells of the first table in a text, without its header.
fn table(text: &str) -> Vec<Vec<&str>> {
    text.lines()
        .skip_while(|line| !line.starts_with('|'))
        .take_while(|line| line.starts_with('|'))
        .skip(2)
        .map(|row| row.trim_matches('|').split('|').map(str::trim).collect())
        .collect()
}

/// The cell in a column of the row that starts with `key`, in the first table under a heading of the results.
fn figure(heading: &str, key: &[&str], column: usize) -> u64 {
    let results = read("benches/RESULTS.md");
    let (_, section) = results
        .split_once(&format!("\n## {heading}\n"))
        .expect(heading);
    let rows = table(section);
    let row = rows.iter().find(|row| row.starts_with(key)).expect(heading);
    row[column].split(' ').next().unwrap().parse().unwrap()
}

/// The lowest and highest ratio of the summary's rows that start with `work`, in both runs.
fn ratios(work: &str) -> [f64; 2] {
    let results = read("benches/RESULTS.md");
    let rows = table(&results);
    let ratios = rows
        .iter()
        .filter(|row| row[0].starts_with(work))
        .flat_map(|row| &row[3..5])
        .map(|ratio| ratio.parse::<f64>().unwrap());
    [
        ratios.clone().fold(f64::INFINITY, f64::min),
        ratios.fold(0.0, f64::max),
    ]
}

fn with_commas(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", with_commas(number / 1_000), number % 1_000),
    }
}

fn row(work: &str, own: u64, baseline: &str, other: u64) -> String {
    format!(
        "| {work} | {} | {baseline} | {} |",
        with_commas(own),
        with_commas(other)
    )
}

#[test]
fn readme_figures_equal_the_benchmark_results() {
    let shop = |route, column| figure("A shop with SQLite", &[route], column);
    let mut phrases = Vec::new();
    for (language, column) in [("JavaScript", 1), ("Go", 3)] {
        for route in ["One row by primary key", "One INSERT"] {
            let work = format!("Shop in {language}: {route}");
            phrases.push(row(&work, shop(route, column), "workerd", shop(route, 4)));
        }
    }
    for (clients, count) in [("256 clients", "256"), ("one client", "1")] {
        let inserts = |column| figure("SQL inserts", &[count, "1"], column);
        let work = format!("Replicated inserts from {clients}");
        phrases.push(row(&work, inserts(2), "etcd", inserts(6)));
    }
    let table_rows = phrases.len();

    let requests = shop("One row by primary key", 3) / 100 * 100;
    phrases.push(format!("{} Go requests a second", with_commas(requests)));
    let memory = figure("Users of the messenger", &["10000"], 2);
    phrases.push(format!("10,000 connected users in {memory} MiB"));
    let [low, high] = ratios("JavaScript: Primes").map(f64::recip);
    phrases.push(format!("primes {high:.0} to {low:.0} times as fast"));
    let [low, high] = ratios("Page of");
    phrases.push(format!("pages take {low:.0} to {high:.0} times"));
    let [low, high] = ratios("Go without the SDK");
    phrases.push(format!("takes {low:.1} to {high:.1} times"));
    let [low, high] = ratios("Durable Objects").map(|ratio| ratio * 100.0);
    phrases.push(format!("serve {low:.0} to {high:.0} %"));
    let [low, high] = ratios("Replicated Durable Objects").map(|ratio| ratio * 100.0);
    phrases.push(format!("{low:.0} to {high:.0} % when three nodes"));

    let readme = read("README.md");
    let (_, performance) = readme.split_once("\n## Performance\n").unwrap();
    assert_eq!(table(performance).len(), table_rows);
    let text = Vec::from_iter(readme.split_whitespace()).join(" ");
    phrases.retain(|phrase| !text.contains(phrase));
    assert!(phrases.is_empty(), "the README must say: {phrases:#?}");
}

#[test]
fn the_two_commands_are_on_the_first_screen() {
    let readme = read("README.md");
    for command in ["./quickstart ", "./check "] {
        let mut first_lines = readme.lines().take(15);
        assert!(
            first_lines.any(|line| line.starts_with(command)),
            "{command}"
        );
    }
}
