//! The commands, flags, settings, files and headings that the documents name must exist. `dashboards.rs` checks the
//! metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use orama_proto::ErrorCode;
use orama_tests::orama_binary;

/// Documented flags of other tools, with the tool's name.
const FOREIGN_FLAGS: &[(&str, &str)] = &[
    ("--keep", "quickstart, deploy/three-nodes"),
    ("--full", "check"),
    ("--no-skips", "check"),
    ("--cascade", "kubectl"),
    ("--locked", "cargo"),
    ("--test", "cargo"),
    ("--workspace", "cargo"),
];

/// Documented variables that only the tests read.
const TEST_SETTINGS: &[&str] = &[
    "ORAMA_BIN",
    "ORAMA_GOLDEN",
    "ORAMA_OLDER",
    "ORAMA_TEST_ADMIN_TOKEN",
    "ORAMA_TEST_API_URL",
    "ORAMA_TEST_FULL",
    "ORAMA_TEST_SEED",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// The name and text of every document.
fn documents() -> Vec<(String, String)> {
    let mut paths: Vec<PathBuf> = [
        "README.md",
        "ARCHITECTURE.md",
        "CHANGELOG.md",
        "CONTRIBUTING.md",
        "SECURITY.md",
        "benches/RESULTS.md",
    ]
    .iter()
    .map(|name| root().join(name))
    .collect();
    for dir in [
        "docs",
        "docs/guides",
        "docs/operations",
        "docs/reference",
        "deploy",
        "deploy/prometheus",
        "charts/orama",
    ] {
        for entry in std::fs::read_dir(root().join(dir)).unwrap() {
            let path = entry.unwrap().path();
            if matches!(
                path.extension().and_then(|e| e.to_str()),
                Some("md" | "yaml")
            ) {
                paths.push(path);
            }
        }
    }
    paths.push(root().join("charts/orama/templates/NOTES.txt"));
    paths
        .iter()
        .map(|path| {
            let name = path.strip_prefix(root()).unwrap().display().to_string();
            (name, std::fs::read_to_string(path).unwrap())
        })
        .collect()
}

/// Extracts inline code spans and the lines of fenced blocks. Continued lines are joined.
fn code(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut in_fence = false;
    let mut continued_line: Option<String> = None;
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            in_fence = !in_fence;
        } else if in_fence {
            let mut joined = continued_line.take().unwrap_or_default();
            match line.strip_suffix('\\') {
                Some(part) => continued_line = Some(joined + part),
                None => {
                    joined.push_str(line);
                    found.push(joined);
                }
            }
        }
    }
    // Spans may be broken over two lines.
    let prose = text.split("```").step_by(2);
    for part in prose {
        let spans = part.split('`').skip(1).step_by(2);
        found.extend(spans.map(|span| span.replace('\n', " ")));
    }
    found
}

fn help(path: &[String]) -> String {
    let output = Command::new(orama_binary())
        .args(path)
        .arg("--help")
        .output()
        .unwrap();
    assert!(output.status.success(), "{path:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn flags(text: &str) -> BTreeSet<String> {
    text.split(|c: char| !(c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'))
        // Skip runs of dashes, such as table separators.
        .filter(|word| word.starts_with("--") && !word.ends_with('-'))
        .map(str::to_owned)
        .collect()
}

/// A command of `orama`, with its subcommands and flags.
#[derive(Default)]
struct CommandTree {
    subcommands: BTreeMap<String, CommandTree>,
    flags: BTreeSet<String>,
}

impl CommandTree {
    fn from_help(path: &mut Vec<String>) -> Self {
        let text = help(path);
        // The top level lists its commands in groups.
        let heading = if path.is_empty() {
            "Usage:"
        } else {
            "Commands:\n"
        };
        let list = text.split(heading).nth(1).unwrap_or_default();
        let names = list
            .lines()
            .take_while(|line| !["Arguments:", "Options:", "Global options:"].contains(line))
            .filter(|line| line.starts_with("  ") && !line.starts_with("   "))
            .filter_map(|line| line.split_whitespace().next())
            .filter(|name| *name != "help");
        let mut subcommands = BTreeMap::new();
        for name in names {
            path.push(name.to_owned());
            subcommands.insert(name.to_owned(), Self::from_help(path));
            path.pop();
        }
        let options = text
            .replace("Global options:", "Options:")
            .split("Options:")
            .skip(1)
            .collect::<String>();
        Self {
            subcommands,
            flags: flags(&options),
        }
    }

    fn all_flags(&self, into: &mut BTreeSet<String>) {
        into.extend(self.flags.iter().cloned());
        for subcommand in self.subcommands.values() {
            subcommand.all_flags(into);
        }
    }

    /// Checks that the words name existing subcommands and flags. `a|b` names two alternatives.
    fn check(&self, words: &[&str]) -> Result<(), String> {
        let Some((word, rest)) = words.split_first() else {
            return Ok(());
        };
        if let Some(flag) = flags(word).first() {
            return if self.flags.contains(flag) {
                self.check(rest)
            } else {
                Err(format!("has no {flag}"))
            };
        }
        if self.subcommands.is_empty() {
            return self.check(rest);
        }
        for name in word.split('|') {
            match self.subcommands.get(name) {
                Some(command) => command.check(rest)?,
                // The value of a flag before the command.
                None if !name.bytes().all(|b| b.is_ascii_lowercase()) => self.check(rest)?,
                None => return Err(format!("has no command {name}")),
            }
        }
        Ok(())
    }
}

/// The arguments of each `orama` command in a code snippet, without the surrounding shell syntax.
fn calls(code: &str) -> Vec<Vec<&str>> {
    let code = code.split(" #").next().unwrap_or_default();
    let mut found = Vec::new();
    for part in code.split(['(', ')', ';', '&']) {
        // For these tools, `orama` is the name of a Kubernetes resource.
        if ["kubectl ", "helm "]
            .iter()
            .any(|other| part.trim_start().starts_with(other))
        {
            continue;
        }
        let mut words = part.split_whitespace();
        if words.any(|word| word == "orama" || word.ends_with("/orama")) {
            // Stop at a pipe or a quoted value.
            found.push(
                words
                    .take_while(|word| *word != "|" && !word.starts_with('\''))
                    .collect(),
            );
        }
    }
    found
}

/// Whether the changelog names a flag or a setting that a release has removed.
fn is_removed(document: &str, name: &str) -> bool {
    const REMOVED: [&str; 7] = [
        "--fail-on-untested",
        "--in-parts",
        "--keys",
        "--lives",
        "--lose",
        "--workers",
        "ORAMA_WORKERS",
    ];
    document == "CHANGELOG.md" && REMOVED.contains(&name)
}

#[test]
fn documented_commands_and_flags_exist() {
    let known = CommandTree::from_help(&mut Vec::new());
    let mut known_flags = BTreeSet::new();
    known.all_flags(&mut known_flags);
    known_flags.extend(FOREIGN_FLAGS.iter().map(|(flag, _)| (*flag).to_owned()));
    let mut checked = 0;
    let mut problems = Vec::new();
    for (name, text) in documents() {
        for code in code(&text) {
            for call in calls(&code) {
                checked += 1;
                if let Err(error) = known.check(&call) {
                    problems.push(format!("{name}: `{code}`: orama {error}"));
                }
            }
            // A flag on its own must belong to some command.
            if code.starts_with("--") {
                let unknown = flags(&code)
                    .into_iter()
                    .find(|flag| !known_flags.contains(flag) && !is_removed(&name, flag));
                problems.extend(unknown.map(|flag| format!("{name}: {flag}")));
            }
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
    assert!(checked > 30, "{checked}");
}

#[test]
fn documented_settings_exist() {
    let run = help(&["node".into(), "run".into()]);
    let dev = help(&["dev".into()]);
    let known = run + &dev + &help(&[]);
    let mut checked = 0;
    for (name, text) in documents() {
        let words = text.split(|c: char| !(c.is_ascii_uppercase() || c == '_'));
        for word in words.filter(|word| word.starts_with("ORAMA_") && word.len() > 6) {
            // Any setting may have a `_FILE` variant. Build and test variables are not in the help.
            let setting = word.strip_suffix("_FILE").unwrap_or(word);
            let is_build_or_test =
                word.starts_with("ORAMA_BUILD_") || TEST_SETTINGS.contains(&word);
            assert!(
                is_build_or_test || known.contains(setting) || is_removed(&name, word),
                "{name}: {word}"
            );
            checked += 1;
        }
    }
    assert!(checked > 30, "{checked}");
}

/// The anchor that Markdown renderers generate for a heading.
fn anchor(heading: &str) -> String {
    heading
        .to_lowercase()
        .chars()
        .filter_map(|c| match c {
            ' ' => Some('-'),
            c if c.is_alphanumeric() || c == '-' || c == '_' => Some(c),
            _ => None,
        })
        .collect()
}

fn anchors(path: &Path) -> BTreeSet<String> {
    let text = std::fs::read_to_string(path).unwrap();
    let prose: String = text.split("```").step_by(2).collect();
    let headings = prose.lines().filter(|line| line.starts_with('#'));
    headings
        .map(|line| anchor(line.trim_start_matches('#').trim()))
        .collect()
}

#[test]
fn each_alert_links_to_a_section_of_the_manual() {
    let rules = std::fs::read_to_string(root().join("deploy/prometheus/rules.yaml")).unwrap();
    for alert in rules.split("- alert: ").skip(1) {
        let link = alert
            .lines()
            .find_map(|line| line.trim().strip_prefix("runbook_url: "))
            .expect(alert);
        let (file, heading) = link.split_once('#').expect(link);
        assert!(anchors(&root().join(file)).contains(heading), "{link}");
    }
}

#[test]
fn internal_links_resolve() {
    let mut checked = 0;
    for (name, text) in documents() {
        let path = root().join(&name);
        for rest in text.split("](").skip(1) {
            let target = rest.split(')').next().unwrap_or_default();
            if target.contains("://") || !name.ends_with(".md") {
                continue;
            }
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let target_path = match file {
                "" => path.clone(),
                file => path.parent().unwrap().join(file),
            };
            assert!(target_path.exists(), "{name}: {target}");
            let found = heading.is_empty() || anchors(&target_path).contains(heading);
            assert!(found, "{name}: {target}: no such heading");
            checked += 1;
        }
    }
    assert!(checked > 20, "{checked}");
}

#[test]
fn documented_paths_exist() {
    const TOP_DIRS: &[&str] = &[
        "proto", "cluster", "actors", "node", "tests", "benches", "sdk", "docs", "deploy",
        "charts", "scripts",
    ];
    let mut checked = 0;
    for (name, text) in documents() {
        for code in code(&text) {
            for word in code.split_whitespace() {
                let top = word.split_once('/').map(|(top, _)| top);
                if top.is_some_and(|top| TOP_DIRS.contains(&top)) {
                    let path = word.split('#').next().unwrap_or_default();
                    assert!(root().join(path).exists(), "{name}: {word}");
                    checked += 1;
                }
            }
        }
    }
    assert!(checked > 20, "{checked}");
}

/// The prose in a line: the whole line in Markdown, the comment in Rust.
fn prose<'a>(name: &str, line: &'a str) -> &'a str {
    if name.ends_with(".rs") {
        line.split_once("//").map_or("", |(_, comment)| comment)
    } else {
        line
    }
}

/// A reader has only this repository, so comments and documents may cite only files in it. An upper-case word followed
/// by a section number also counts as a citation. External rules must be restated where they apply.
#[test]
fn cited_documents_are_in_the_repository() {
    let list = Command::new("git")
        .args(["ls-files", "*.md", "*.rs"])
        .current_dir(root())
        .output()
        .unwrap();
    assert!(list.status.success(), "{list:?}");
    let list = String::from_utf8(list.stdout).unwrap();
    let mut checked = 0;
    let mut problems = Vec::new();
    for name in list.lines() {
        let text = std::fs::read_to_string(root().join(name)).unwrap();
        for line in text.lines().map(|line| prose(name, line)) {
            let is_separator = |c: char| !(c.is_alphanumeric() || "_-./".contains(c));
            for file in line
                .split(is_separator)
                .filter(|word| word.len() > 3 && word.ends_with(".md"))
            {
                checked += 1;
                let suffix = file.trim_start_matches("../");
                if !list.lines().any(|path| Path::new(path).ends_with(suffix)) {
                    problems.push(format!("{name}: {file}"));
                }
            }
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
    assert!(checked > 20, "{checked}");
}

#[test]
fn error_reference_matches_the_error_codes() {
    let text = std::fs::read_to_string(root().join("docs/reference/errors.md")).unwrap();
    let (table, _) = text.split_once("## CLI exit codes").unwrap();
    let rows = table.lines().filter(|line| line.starts_with("| ["));
    let mut checked = 0;
    for row in rows {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let name = cells[1].split([']', '[']).nth(1).unwrap();
        let code: ErrorCode = serde_json::from_value(name.into()).unwrap();
        assert_eq!(cells[2], code.status().to_string(), "{row}");
        let retryable = if code.retryable() { "yes" } else { "no" };
        assert_eq!(cells[3], retryable, "{row}");
        checked += 1;
    }
    let source = std::fs::read_to_string(root().join("proto/src/error.rs")).unwrap();
    let statuses = source.split("pub fn as_str").nth(1).unwrap();
    let codes = statuses
        .lines()
        .take_while(|line| !line.starts_with("    }"))
        .filter(|line| line.contains("=> \""));
    assert_eq!(checked, codes.count(), "a code without a row");
}
