//! What a project must check when its copy of the SDK is replaced.

use orama_proto::topology::Release;

use super::sdk_copy::Sdk;

/// A release and a step on each line, oldest first. A test generates it from the changelog, so that other edits of the
/// changelog do not rebuild the CLI.
const STEPS: &str = include_str!("sdk_upgrade_steps.txt");
/// How a step of the changelog begins if it concerns a project's code.
const SUBJECTS: [(&str, &[Sdk]); 4] = [
    ("A Go or Rust function", &[Sdk::Go, Sdk::Rust]),
    ("With the new Go SDK, ", &[Sdk::Go]),
    ("With the new Rust SDK, ", &[Sdk::Rust]),
    ("With the new Go or Rust SDK, ", &[Sdk::Go, Sdk::Rust]),
];

#[derive(serde::Serialize)]
pub(super) struct UpgradeStep {
    pub(super) release: &'static str,
    pub(super) text: &'static str,
}

/// The steps of the releases after `from`, or of all releases if a copy does not name its own.
pub(super) fn since(from: Option<Release>, sdk: Sdk) -> Vec<UpgradeStep> {
    STEPS
        .lines()
        .filter_map(|line| line.split_once(' '))
        .filter(|(release, text)| Release::parse(release) > from && concerns(text, sdk))
        .map(|(release, text)| UpgradeStep { release, text })
        .collect()
}

fn concerns(step: &str, sdk: Sdk) -> bool {
    SUBJECTS
        .iter()
        .any(|(subject, sdks)| step.starts_with(subject) && sdks.contains(&sdk))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn the_steps_are_those_of_the_changelog() {
        let package = Path::new(env!("CARGO_MANIFEST_DIR"));
        let changelog = std::fs::read_to_string(package.join("../../CHANGELOG.md"))
            .unwrap()
            .replace("\n  ", " ");
        let mut steps = String::new();
        for section in changelog.rsplit("\n## ") {
            let release = section.lines().next().unwrap();
            for step in section.lines().filter_map(|line| line.strip_prefix("- ")) {
                if concerns(step, Sdk::Go) || concerns(step, Sdk::Rust) {
                    assert!(!step.contains("]("), "a terminal shows no link: {step}");
                    steps += &format!("{release} {step}\n");
                }
            }
        }
        if steps != STEPS {
            std::fs::write(package.join("src/function/sdk_upgrade_steps.txt"), steps).unwrap();
            panic!(
                "sdk_upgrade_steps.txt was out of date. It has been regenerated: review and commit it."
            );
        }
    }

    #[test]
    fn only_later_steps_of_the_same_language_are_listed() {
        let warns_of_exposure = |from, sdk| {
            since(Release::parse(from), sdk)
                .iter()
                .any(|step| step.text.contains("PasswordHash"))
        };
        assert!(warns_of_exposure("", Sdk::Go));
        assert!(warns_of_exposure("0.3.9", Sdk::Go));
        assert!(!warns_of_exposure("0.3.15", Sdk::Go));
        assert!(!warns_of_exposure("0.3.9", Sdk::Rust));
    }
}
