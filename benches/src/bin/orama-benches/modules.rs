//! Invocations of many functions in turn, compared with 400 of them on the same node.
//!
//! `MODULES_FUNCTIONS` (1000) and `MODULES_ROUNDS` (5) set the length.

use std::time::{Duration, Instant};

use anyhow::ensure;
use orama_benches::statistics::{format_duration, median};
use orama_proto::limits::{FUNCTIONS_PER_NAMESPACE, MIB};
use orama_tests::{Deploy, Node, Tenant, guests, setting};

const BASELINE_FUNCTIONS: usize = 400;

pub(crate) async fn wasm() -> anyhow::Result<String> {
    let module = |number: usize| guests::constant(&number.to_string());
    section("WebAssembly", module).await
}

pub(crate) async fn javascript() -> anyhow::Result<String> {
    let module = |number: usize| guests::script(&format!("export default () => {number};"));
    section("JavaScript", module).await
}

/// `module` builds a function that returns its number.
async fn section(language: &str, module: impl Fn(usize) -> Vec<u8>) -> anyhow::Result<String> {
    let count = usize::try_from(setting("MODULES_FUNCTIONS", 1_000))?.max(BASELINE_FUNCTIONS);
    let rounds = setting("MODULES_ROUNDS", 5);
    let builder = Node::builder().own_compiler().env("ORAMA_LOG", "warn");
    let node = builder.start().await;
    let mut tenants = Vec::new();
    for index in 0..count.div_ceil(FUNCTIONS_PER_NAMESPACE) {
        tenants.push(node.tenant(&format!("many{index}")).await);
    }
    for number in 0..count {
        let deploy = Deploy::new(&format!("f{number}"), &module(number));
        tenants[number / FUNCTIONS_PER_NAMESPACE]
            .deploy(deploy)
            .await;
    }

    let mut few_times = Vec::new();
    let mut all_times = Vec::new();
    let mut ratios = Vec::new();
    for _ in 0..rounds {
        let few = seconds_per_call(&tenants, BASELINE_FUNCTIONS).await?;
        let all = seconds_per_call(&tenants, count).await?;
        few_times.push(few);
        all_times.push(all);
        ratios.push(all / few);
    }
    let few = format_duration(Duration::from_secs_f64(median(few_times)));
    let all = format_duration(Duration::from_secs_f64(median(all_times)));
    let ratio = median(ratios);
    let evicted = node.metric("orama_runtime_modules_evicted_total").await;
    let estimate = node.metric("orama_runtime_module_memory_bytes").await / MIB as f64;
    let resident = node.resident_bytes() / MIB as u64;
    Ok(format!(
        "## Many {language} modules\n\n\
         One client invokes distinct functions of one node in turn. Medians of {rounds} rounds.\n\n\
         | Measurement | Result |\n|---|---|\n\
         | Invocation among {BASELINE_FUNCTIONS} functions | {few} |\n\
         | Invocation among {count} functions | {all} |\n\
         | Ratio; lower is better | **{ratio:.2}** |\n\
         | Evicted modules | {evicted} |\n\
         | Estimated memory of the loaded modules | {estimate:.0} MiB |\n\
         | Resident memory of the node, with mapped files | {resident} MiB |\n"
    ))
}

/// Invokes the first `count` functions twice, and returns the median time of the second pass.
async fn seconds_per_call(tenants: &[Tenant], count: usize) -> anyhow::Result<f64> {
    let mut times = Vec::new();
    for number in (0..count).chain(0..count) {
        let tenant = &tenants[number / FUNCTIONS_PER_NAMESPACE];
        let name = format!("f{number}");
        let started_at = Instant::now();
        let reply = tenant.invoke(&name, "{}").await;
        times.push(started_at.elapsed().as_secs_f64());
        ensure!(
            reply.text().trim() == number.to_string(),
            "{name} returned {reply:?}"
        );
    }
    Ok(median(times.split_off(count)))
}
