//! Runs the same programs on the last release and on this one, and compares what they see and return.
//!
//! The programs are in `guests/last_release/`. An intended difference belongs in the list of [`allowed`].

mod allowed;
mod cases;
mod client;
mod observation;
mod programs;

use orama_proto::invocation_kind::InvocationKind;
use orama_tests::{LAST_RELEASE, older_release, orama_binary};

use client::Deployment;
use observation::Difference;
use programs::Program;

async fn compare(program: Program) {
    let (last, current) = tokio::join!(
        Deployment::start(older_release(LAST_RELEASE)),
        Deployment::start(orama_binary()),
    );
    programs::deploy(program, [&last.owner, &current.owner]).await;

    let mut problems = Vec::new();
    let mut differences = Vec::new();
    for kind in InvocationKind::ALL {
        if let Some(reason) = cases::exemption(program, kind) {
            println!("{program:?} has no {kind:?}: {reason}");
            continue;
        }
        let cases = cases::of(program, kind);
        assert!(!cases.is_empty(), "{kind:?} has no case");
        for case in cases {
            for &caller in case.callers() {
                let (before, after) =
                    tokio::join!(last.run(&case, caller), current.run(&case, caller));
                // Two releases that fail alike have no difference.
                if let Err(problem) = before.check(&case, caller).or(after.check(&case, caller)) {
                    problems.push(format!("{kind:?} as {caller:?}, {case}: {problem}"));
                }
                differences.extend(Difference::between(kind, &case, caller, &before, &after));
            }
        }
    }
    problems.extend(allowed::check(program, &differences));
    assert!(
        problems.is_empty(),
        "compared with {LAST_RELEASE}:\n{}",
        problems.join("\n")
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn go_programs_behave_as_before() {
    compare(Program::Go).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn rust_programs_behave_as_before() {
    compare(Program::Rust).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn javascript_programs_behave_as_before() {
    compare(Program::JavaScript).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release; `./check --full` runs it"]
async fn wrangler_projects_behave_as_before() {
    compare(Program::Worker).await;
}
