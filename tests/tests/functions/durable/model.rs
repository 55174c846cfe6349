//! Generated workflows, each interrupted at every point by a yield, a crash, a cancellation and a retry. The guarantees
//! are checked against the record of what their code saw and did. `ORAMA_TEST_SEED` replays the workflows.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use orama_tests::{Node, Rng, seed, size};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Shop, function_with_timeout, until};

const INTERRUPTIONS: [&str; 4] = ["yield", "crash", "cancel", "failure"];
const BRANCHES: [&str; 6] = ["sequence", "try", "all", "allSettled", "race", "any"];

#[derive(Debug, PartialEq, Deserialize)]
struct Event {
    kind: String,
    name: String,
    /// For a call, the step's retry limit. For a result, the value that the workflow received.
    value: String,
}

fn generate(rng: &mut Rng, name: String, branch: Option<&str>, depth: u32) -> Value {
    let ms = rng.below(4) * 10;
    if let Some(kind) = branch {
        let child = |n| {
            let branch = BRANCHES.get(rng.below(12) as usize).filter(|_| depth > 0);
            generate(rng, format!("{name}{n}"), branch.copied(), 0)
        };
        let children: Vec<_> = (0..2).map(child).collect();
        return json!({"kind": kind, "name": name, "children": children});
    }
    match rng.below(7) {
        0 => json!({"kind": "sleep", "name": name, "ms": ms}),
        1 => json!({"kind": "wait", "name": name, "ms": ms}),
        _ => json!({
            "kind": "do", "name": name, "ms": ms, "retries": rng.below(2), "failures": rng.below(3),
            "hangs": rng.below(5) == 0, "signals": rng.below(3) == 0,
        }),
    }
}

/// Generates a workflow that runs `branch` inside a `try`, and then sleeps to force a replay.
fn program(rng: &mut Rng, branch: &str) -> Value {
    let try_body = [
        generate(rng, "a".into(), Some(branch), 1),
        generate(rng, "b".into(), None, 0),
    ];
    let children = [
        json!({"kind": "try", "children": try_body}),
        json!({"kind": "sleep", "name": "replay", "ms": 100}),
        generate(rng, "c".into(), None, 0),
    ];
    json!({"kind": "sequence", "children": children})
}

/// Runs a workflow to its end, and retries it once if it fails. Returns its events, with a `retry` event as a marker.
async fn record(shop: &Shop, id: &str, input: &Value) -> Vec<Event> {
    let start = format!("/v1/functions/model/runs?id={id}");
    shop.post(&start, &input.to_string()).await.expect(202);
    let path = format!("/v1/runs/{id}");
    let mut retried_at = None;
    loop {
        let has_ended = |details: &Value| details["run"]["ended_at"].is_string();
        let details = until(async || shop.get(&path).await, has_ended).await;
        let mut events: Vec<Event> = shop.0.invoke("model", id).await.expect(200).parse();
        if details["run"]["status"] == "failed" && retried_at.is_none() {
            retried_at = Some(events.len());
            shop.post(&format!("{path}/retry"), "").await.expect(200);
            continue;
        }
        if let Some(at) = retried_at {
            let kind = "retry".into();
            let name = String::new();
            let value = String::new();
            events.insert(at, Event { kind, name, value });
        }
        return events;
    }
}

fn of_kind<'a>(events: &'a [Event], kind: &'a str) -> impl Iterator<Item = &'a Event> {
    events.iter().filter(move |event| event.kind == kind)
}

/// Between two retries, every invocation replays the same sequence of calls and results.
fn replay_is_deterministic(events: &[Event]) -> Result<(), String> {
    for segment in events.split(|event| event.kind == "retry") {
        let mut longest: Vec<&Event> = Vec::new();
        for invocation in segment.split(|event| event.kind == "invocation") {
            let is_call_or_result = |event: &&Event| matches!(&*event.kind, "call" | "result");
            let observed: Vec<_> = invocation.iter().filter(is_call_or_result).collect();
            if let Some((now, before)) = observed.iter().zip(&longest).find(|(a, b)| a != b) {
                return Err(format!("a replay saw {now:?} instead of {before:?}"));
            }
            longest.extend(observed.iter().skip(longest.len()));
        }
    }
    Ok(())
}

fn attempts_are_limited(events: &[Event]) -> Result<(), String> {
    let retries: BTreeMap<&String, usize> = of_kind(events, "call")
        .filter_map(|call| Some((&call.name, call.value.parse().ok()?)))
        .collect();
    for segment in events.split(|event| event.kind == "retry") {
        for (name, retries) in &retries {
            let count = of_kind(segment, "effect")
                .filter(|e| e.name == **name)
                .count();
            if count > retries + 1 + of_kind(segment, "crash").count() {
                return Err(format!("{name} ran {count} times with {retries} retries"));
            }
        }
    }
    Ok(())
}

fn nothing_starts_after_a_cancellation(events: &[Event]) -> Result<(), String> {
    let after_cancel = events.split(|event| event.kind == "cancel").nth(1);
    match of_kind(after_cancel.unwrap_or_default(), "effect").next() {
        Some(effect) => Err(format!("{} ran after the cancellation", effect.name)),
        None => Ok(()),
    }
}

/// A step is never repeated after it has succeeded, or after the workflow has handled its failure by running another
/// step.
fn settled_steps_are_not_repeated(events: &[Event]) -> Result<(), String> {
    let mut settled = BTreeSet::new();
    let mut failed = Vec::new();
    let mut failures_before_call: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
    for Event { kind, name, value } in events {
        match kind.as_str() {
            "invocation" => failed.clear(),
            "result" if value.starts_with("ok") => drop(settled.insert(name)),
            "result" => failed.push(name),
            "call" => drop(
                failures_before_call
                    .entry(name)
                    .or_insert_with(|| failed.clone()),
            ),
            "effect" if settled.contains(name) => return Err(format!("{name} was repeated")),
            "effect" => settled.extend(&failures_before_call[name]),
            "retry" => failures_before_call.clear(),
            _ => {}
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_workflows_keep_the_guarantees_wherever_they_are_interrupted() {
    let mut rng = Rng::new(seed());
    let node = Node::start().await;
    let shop = Shop(node.tenant("shop").await);
    let model = function_with_timeout("model", "durable-model.js", 2);
    shop.0.deploy(model).await;
    let run = async |(id, input): (String, Value)| {
        let events = record(&shop, &id, &input).await;
        let checks = [
            replay_is_deterministic,
            attempts_are_limited,
            nothing_starts_after_a_cancellation,
            settled_steps_are_not_repeated,
        ];
        if let Err(violation) = checks.iter().try_for_each(|check| check(&events)) {
            let lines = events.iter().map(|event| format!("\n{event:?}"));
            panic!("{id}: {violation}\n{input}{}", lines.collect::<String>());
        }
        events
    };

    let mut cases = Vec::new();
    for (n, branch) in BRANCHES.iter().cycle().take(size(6, 36)).enumerate() {
        let program = program(&mut rng, branch);
        let input = json!({"program": program, "interruption": "none", "at": 0});
        let events = run((n.to_string(), input)).await;
        let points = of_kind(&events, "effect")
            .chain(of_kind(&events, "result"))
            .count();
        for (at, interruption) in (1..=points).flat_map(|at| INTERRUPTIONS.map(|i| (at, i))) {
            let input = json!({"program": program, "interruption": interruption, "at": at});
            cases.push((format!("{n}-{interruption}-{at}"), input));
        }
    }
    // The step is odd, so that the sample has every kind of interruption.
    let cases = cases.into_iter().step_by(size(3, 1));
    let records = stream::iter(cases).map(run).buffer_unordered(64);
    let events: Vec<Event> = records.concat().await;
    for kind in INTERRUPTIONS.into_iter().chain(["retry"]) {
        let count = of_kind(&events, kind).count();
        println!("{kind}: {count}");
        assert!(count >= 10, "only {count} runs had a {kind}");
    }
}
