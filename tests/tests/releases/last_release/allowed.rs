//! The intended differences from the last release. Empty the list when `LAST_RELEASE` rises.

use orama_tests::LAST_RELEASE;
use serde_json::{Value, json};

use super::cases::Action::{self, PostAsync, SendFrame};
use super::cases::Caller;
use super::cases::Headers::{Browser, ForeignOrigin, ForeignOriginWithCookie};
use super::observation::{Difference, last_name};
use super::programs::Function;
use super::programs::Program::{self, *};

struct Allowed {
    /// A phrase of its entry in `CHANGELOG.md`.
    changelog: &'static str,
    /// Each of these programs must show it, and no other may.
    programs: &'static [Program],
    covers: fn(&Difference) -> bool,
}

const ALLOWED: &[Allowed] = &[
    Allowed {
        changelog: "has no cookie if the handshake's `Origin` is another one",
        programs: &[Go, Rust],
        covers: |it| {
            is_outsiders(SendFrame, it)
                && it.case.headers == ForeignOriginWithCookie
                && hides_header(it, &["cookie"])
        },
    },
    Allowed {
        changelog: "body is now a frame's reply only for the [origins that it allows]",
        programs: &[Go, Rust, JavaScript, Worker],
        covers: |it| {
            let error = "a page of another origin may not read this HTTP response through a frame";
            let reply =
                json!({"status": "error", "code": "FORBIDDEN", "error": error, "retryable": false});
            is_outsiders(SendFrame, it)
                && it.case.function == Function::Site
                && matches!(it.case.headers, ForeignOrigin | ForeignOriginWithCookie)
                && is_part_of_reply(it, &reply)
        },
    },
    Allowed {
        changelog: "function that sets an HTTP response failed for an end user's frame",
        programs: &[Go, Rust],
        covers: |it| {
            let reply = match it.case.command {
                "respond" => json!({"status": "success", "output": "the body"}),
                "not-found" => json!({"code": "NOT_FOUND", "error": "no such page"}),
                _ => Value::Null,
            };
            let is_accepted =
                it.path.ends_with(".response_accepted") && it.after == Some(json!(true));
            is_outsiders(SendFrame, it)
                && it.case.function == Function::Probe
                && (is_accepted || reply.is_object() && is_part_of_reply(it, &reply))
        },
    },
    Allowed {
        changelog: "no longer sees the headers that concern only the 202 or the handshake",
        programs: &[Go, Rust, JavaScript, Worker],
        covers: |it| {
            let hidden = [
                "accept-encoding",
                "if-modified-since",
                "if-none-match",
                "if-range",
                "range",
            ];
            let is_uncompressed = match it.path.as_str() {
                "client.result.output" => it.after == Some(json!("hello")),
                "client.result.output_base64" => it.after.is_none(),
                "program.compress.details.response_accepted" => true,
                _ => is_part_of_reply(it, &json!({"status": "success", "output": "hello"})),
            };
            (is_outsiders(PostAsync, it) || is_outsiders(SendFrame, it))
                && it.case.headers == Browser
                && (hides_header(it, &hidden) || it.case.command == "compress" && is_uncompressed)
        },
    },
];

/// Whether a caller without a key did this, to a function that does not handle handshakes itself.
fn is_outsiders(action: Action, difference: &Difference) -> bool {
    let case = &difference.case;
    difference.caller != Caller::Key
        && case.action == action
        && !matches!(case.function, Function::Events | Function::Persistent)
}

/// Whether the program no longer sees one of these headers.
fn hides_header(difference: &Difference, names: &[&str]) -> bool {
    difference.after.is_none()
        && difference.path.contains(".request.headers.")
        && names.contains(&last_name(&difference.path).as_str())
}

/// Whether a field of a frame's reply is now as in `reply`.
fn is_part_of_reply(difference: &Difference, reply: &Value) -> bool {
    difference
        .path
        .strip_prefix("client.frame.")
        .is_some_and(|field| reply.get(field) == difference.after.as_ref())
}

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
