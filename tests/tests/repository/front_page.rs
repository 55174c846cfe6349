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

#[test]
fn readme_figures_equal_the_benchmark_results() {
    let readme = read("README.md");
    let results = read("benches/RESULTS.md");
    let summary = table(&results);
    let (_, section) = readme.split_once("\n## Performance\n").unwrap();
    let section = section.split("\n## ").next().unwrap();
    let rows = table(section);
    assert!(!rows.is_empty(), "{section}");
    for row in rows {
        let work = row[0].split(" (").next().unwrap();
        let results = summary
            .iter()
            .filter(|result| result[0].starts_with(work) && result[1..3] == row[1..3]);
        let ratios = results
            .flat_map(|result| &result[3..5])
            .map(|ratio| ratio.parse::<f64>().unwrap());
        let lowest = ratios.clone().fold(f64::INFINITY, f64::min);
        let highest = ratios.fold(0.0, f64::max);
        assert_eq!(row[3], format!("{lowest:.2} to {highest:.2}"), "{work}");
    }
    for line in section.lines().filter(|line| !line.starts_with('|')) {
        let has_figure = line.contains(|c: char| c.is_ascii_digit());
        assert!(!has_figure, "figures belong in the table: {line}");
    }
}
