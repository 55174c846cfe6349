//! Golden lists of what each gate introduced.
//!
//! Earlier builds with a gate's version number pass that gate, so nothing may be added to it later. The file
//! `src/golden/gates-KIND.txt` has a section for every gate, even an empty one. `ORAMA_GOLDEN=write` appends the
//! sections of new gates, and never changes an existing section.
//!
//! The tests of several crates include this file, each below a module that imports `Release`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use super::Release;

/// Checks the release that each item of one kind needs. An item that is listed twice counts with its earliest release.
pub(super) fn check(kind: &str, items: impl IntoIterator<Item = (String, Release)>) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("src/golden/gates-{kind}.txt"));
    let stored = fs::read_to_string(&path).unwrap_or_default();
    let stored: Vec<&str> = stored.split("\n\n").map(str::trim_end).collect();
    let stored = stored.strip_prefix(&[""]).unwrap_or(&stored);
    let current = sections(items);
    for (index, stored) in stored.iter().enumerate() {
        let section = current.get(index).map_or("", String::as_str);
        let before: BTreeSet<&str> = stored.lines().collect();
        let now: BTreeSet<&str> = section.lines().collect();
        assert!(
            before == now,
            "the {kind} of release {} gained {:?} and lost {:?}. Earlier builds of that release lack this change: \
             give it a new gate in proto/src/topology.rs.",
            stored.lines().next().unwrap_or_default(),
            &now - &before,
            &before - &now,
        );
    }
    if current.len() > stored.len() {
        assert!(
            std::env::var("ORAMA_GOLDEN").is_ok_and(|value| value == "write"),
            "{} lacks the newest gate. ORAMA_GOLDEN=write adds it.",
            path.display()
        );
        fs::write(path, current.join("\n\n") + "\n").unwrap();
    }
}

/// For each release, oldest first: a line with its number, and a line for each of its items.
fn sections(items: impl IntoIterator<Item = (String, Release)>) -> Vec<String> {
    let mut earliest = BTreeMap::new();
    for (name, release) in items {
        let known = earliest.entry(name).or_insert(release);
        *known = release.min(*known);
    }
    let gates = Release::GATES.iter().map(|(_, release)| *release);
    let mut sections: BTreeMap<Release, String> = gates
        .chain([Release::OLDEST])
        .map(|release| (release, release.to_string()))
        .collect();
    for (name, release) in earliest {
        let section = sections.get_mut(&release).expect("the release of a gate");
        *section += &format!("\n  {name}");
    }
    sections.into_values().collect()
}
