//! Builds the results page. Finished sections are cached in the target directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::ensure;

use crate::facts;

const INTRODUCTION: &str = "# Benchmark results\n\n\
         Each ratio is Orama's figure divided by the baseline's. Higher is better, unless the row says otherwise. \
         The benchmarks ran twice, so the two ratios show the spread. The sections below are from the first run.\n\n\
         | Work | Measure | Baseline | Ratio | Second run | Method |\n|---|---|---|---|---|---|\n";
const METHOD: &str = "## Method\n\n\
         `benches/run` writes this page from one release build of one commit. `benches/run NAME` prints one \
         benchmark, and [main.rs](src/bin/orama-benches/main.rs) lists many that are not on this page.\n\n\
         All nodes, baselines and load generators share the cores and the disk of one machine, and connect over \
         loopback. Durable writes use fsync. Each HTTP client waits for a response before its next request. Runs \
         are short and the speed of a shared machine drifts, so ratios are more reliable than absolute figures.\n";
/// Marks the lines of a section that move into the table at the top of the page.
const HEADLINE: &str = "Headline: ";
const WIDTH: usize = 120;

/// What the ratios of a section compare.
#[derive(Debug, Clone, Copy)]
pub struct Comparison {
    /// The figure that is divided, such as `requests/s`.
    pub measure: &'static str,
    /// What Orama is compared with.
    pub baseline: &'static str,
    /// The setup in a few words, as a link to the section.
    pub method: &'static str,
}

impl Comparison {
    /// A row of the table at the top of the page. It belongs at the end of a section.
    pub fn headline(&self, work: &str, ratio: f64) -> String {
        format!(
            "{HEADLINE}| {work} | {} | {} | {ratio:.2} | {} |\n",
            self.measure, self.baseline, self.method
        )
    }
}

/// The page measures everything twice.
#[derive(Debug, Clone, Copy)]
pub enum Run {
    /// Gives the sections and the ratios.
    First,
    /// Gives only the ratios, to show their spread.
    Second,
}

/// The page of one commit.
#[derive(Debug)]
pub struct Page {
    dir: PathBuf,
    facts: String,
}

impl Page {
    /// Opens the page of the current commit. Fails in a debug build and with uncommitted changes.
    pub fn open() -> anyhow::Result<Self> {
        if cfg!(debug_assertions) {
            anyhow::bail!("the page needs a release build; use benches/run");
        }
        let changes = git(&["status", "--porcelain", "--", ":/", ":!RESULTS.md"])?;
        ensure!(changes.is_empty(), "commit these changes first:\n{changes}");
        let commit = git(&["rev-parse", "--short=8", "HEAD"])?;
        let dir = orama_tests::target_dir().join("benches").join(&commit);
        fs::create_dir_all(&dir)?;
        let mut page = Self {
            dir,
            facts: String::new(),
        };
        page.facts = page.section("machine", Run::First, || {
            Ok(format!("- Commit: {commit}\n{}", facts::machine()))
        })?;
        Ok(page)
    }

    fn file(&self, name: &str, run: Run) -> PathBuf {
        let name = name.replace('/', "-");
        self.dir.join(format!("{name}-{run:?}.md"))
    }

    /// Whether the first run of a benchmark has added rows to the table at the top.
    pub fn has_headlines(&self, name: &str) -> bool {
        fs::read_to_string(self.file(name, Run::First)).is_ok_and(|text| text.contains(HEADLINE))
    }

    /// Returns the stored section, or measures and stores it.
    pub fn section(
        &self,
        name: &str,
        run: Run,
        measure: impl FnOnce() -> anyhow::Result<String>,
    ) -> anyhow::Result<String> {
        let file = self.file(name, run);
        if let Ok(text) = fs::read_to_string(&file) {
            eprintln!("{name}: reusing {}", file.display());
            return Ok(text);
        }
        let text = measure()?;
        let partial = file.with_extension("part");
        fs::write(&partial, &text)?;
        fs::rename(partial, file)?;
        Ok(text)
    }

    /// Joins the stored sections into a file under the target directory, and returns its path.
    pub fn assemble(&self, names: &[&str]) -> anyhow::Result<PathBuf> {
        let mut headlines = String::new();
        let mut sections = String::new();
        for name in names {
            let section = fs::read_to_string(self.file(name, Run::First))
                .unwrap_or_else(|_| format!("## {name}\n\nThis benchmark failed."));
            let second = fs::read_to_string(self.file(name, Run::Second)).unwrap_or_default();
            let mut body = Vec::new();
            for line in section.lines() {
                match line.strip_prefix(HEADLINE) {
                    Some(row) => headlines += &with_second_ratio(row, &second),
                    None => body.push(line),
                }
            }
            sections += &format!("\n{}\n", body.join("\n").trim_end());
        }
        let text = format!(
            "{INTRODUCTION}{headlines}\n{METHOD}\n{}{sections}",
            self.facts
        );
        let draft = self.dir.join("RESULTS.md");
        fs::write(&draft, wrap(&text))?;
        Ok(draft)
    }

    /// Replaces `benches/RESULTS.md` with an assembled page.
    pub fn publish(draft: &Path) -> anyhow::Result<()> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("RESULTS.md");
        fs::copy(draft, &path)?;
        eprintln!("wrote {}", path.display());
        Ok(())
    }
}

/// Adds the ratio for the same work in the section `second` to a row of the table at the top.
fn with_second_ratio(row: &str, second: &str) -> String {
    const RATIO: usize = 3;
    let mut cells: Vec<&str> = row.split(" | ").collect();
    let same_work = format!("{} | ", cells[0]);
    let mut rows = second.lines().filter_map(|it| it.strip_prefix(HEADLINE));
    let repeated = rows.find(|row| row.starts_with(&same_work));
    let ratio = repeated.and_then(|row| row.split(" | ").nth(RATIO));
    cells.insert(RATIO + 1, ratio.unwrap_or("failed"));
    cells.join(" | ") + "\n"
}

fn git(args: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("git")
        .args(args)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()?;
    ensure!(
        output.status.success(),
        "git: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}

/// Wraps long lines, except table rows.
fn wrap(text: &str) -> String {
    let mut wrapped = String::new();
    for line in text.lines() {
        let mut column = 0;
        for word in line.split(' ') {
            let width = word.chars().count();
            if column > 0 && column + 1 + width > WIDTH && !line.starts_with('|') {
                wrapped.push('\n');
                column = 0;
            } else if column > 0 {
                wrapped.push(' ');
                column += 1;
            }
            wrapped.push_str(word);
            column += width;
        }
        wrapped.push('\n');
    }
    wrapped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headlines_move_into_the_opening_table() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let page = Page {
            dir: dir.path().to_owned(),
            facts: String::new(),
        };
        let comparison = Comparison {
            measure: "writes/s",
            baseline: "etcd",
            method: "Three nodes",
        };
        for (name, ratio) in [("a", 2.0), ("b", 0.426)] {
            let row = comparison.headline(name, ratio);
            page.section(name, Run::First, || Ok(format!("## {name}\n\n{row}")))?;
        }
        let repeated = comparison.headline("ab", 9.0) + &comparison.headline("a", 1.9);
        page.section("a", Run::Second, || Ok(repeated))?;
        assert!(page.has_headlines("a") && !page.has_headlines("c"));
        let draft = fs::read_to_string(page.assemble(&["a", "b"])?)?;
        let rows = "| a | writes/s | etcd | 2.00 | 1.90 | Three nodes |\n\
                    | b | writes/s | etcd | 0.43 | failed | Three nodes |\n";
        let opening = wrap(&format!("{INTRODUCTION}{rows}\n## Method"));
        assert!(draft.starts_with(&opening), "{draft}");
        assert!(draft.ends_with("\n## a\n\n## b\n"), "{draft}");
        Ok(())
    }

    #[test]
    fn only_failed_sections_are_measured_again() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let page = Page {
            dir: dir.path().to_owned(),
            facts: String::new(),
        };
        let measure = |name, text: &str| page.section(name, Run::First, || Ok(text.into()));
        measure("a/b", "first")?;
        let broken = page.section("c", Run::First, || anyhow::bail!("broken"));
        assert!(broken.is_err());
        let draft = fs::read_to_string(page.assemble(&["a/b", "c"])?)?;
        assert!(draft.contains("\nfirst\n") && draft.contains("This benchmark failed."));
        assert!(draft.lines().all(|line| line.len() <= WIDTH));
        assert_eq!(measure("a/b", "second")?, "first");
        assert_eq!(measure("c", "second")?, "second");
        Ok(())
    }
}
