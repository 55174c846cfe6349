//! The intended differences from the last release. Empty the list when `LAST_RELEASE` rises.

use orama_tests::LAST_RELEASE;

use super::cases::Headers;
use super::observation::Difference;
use super::programs::{Function, Program};

struct Allowed {
    /// A phrase of its entry in `CHANGELOG.md`.
    changelog: &'static str,
    /// Each of these programs must show it, and no other may.
    programs: &'static [Program],
    covers: fn(&Difference) -> bool,
}

const ALLOWED: &[Allowed] = &[Allowed {
    changelog: "A socket from another origin has no `Cookie`",
    programs: &[
        Program::Go,
        Program::Rust,
        Program::JavaScript,
        Program::Worker,
    ],
    covers: |it| {
        matches!(it.case.function, Function::Events | Function::Persistent)
            && matches!(it.case.headers, Headers::ForeignOriginWithCookie)
            && it.path.to_lowercase().ends_with(".request.headers.cookie")
            && it.after.is_none()
    },
}];

/// Returns the differences that are not listed, and the listed ones that have not occurred.
pub(super) fn check(program: Program, differences: &[Difference]) -> Vec<String> {
    let allowed = Vec::from_iter(ALLOWED.iter().filter(|it| it.programs.contains(&program)));
    let unlisted = differences
        .iter()
        .filter(|difference| !allowed.iter().any(|it| (it.covers)(difference)))
        .map(Difference::to_string);
    let stale = allowed
        .iter()
        .filter(|it| !differences.iter().any(it.covers))
        .map(|it| format!("{:?} is listed, but made no difference", it.changelog));
    unlisted.chain(stale).collect()
}

#[test]
fn each_allowed_difference_is_in_the_changelog() {
    let (newer, _) = include_str!("../../../../CHANGELOG.md")
        .split_once(&format!("\n## {LAST_RELEASE}\n"))
        .expect("the last release's section");
    let unwrapped = Vec::from_iter(newer.split_whitespace()).join(" ");
    for Allowed { changelog, .. } in ALLOWED {
        assert!(
            unwrapped.contains(changelog),
            "no section after {LAST_RELEASE} has {changelog:?}"
        );
    }
}
