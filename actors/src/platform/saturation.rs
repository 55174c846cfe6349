//! The platform's limits that count toward a node's saturation. The gateway adds its own.

use std::sync::Arc;

use crate::admission::saturation::{Resource, Saturation};
use crate::invoke::Invoker;
use crate::outbound::Outbound;
use crate::runtime::UNKNOWN_PEAK;

pub(super) fn watch_limits(
    saturation: &Saturation,
    invoker: &Arc<Invoker>,
    outbound: &Arc<Outbound>,
) {
    let watch = |resource, ratio: fn(&Invoker) -> f64| {
        let invoker = Arc::clone(invoker);
        saturation.watch(resource, move || ratio(&invoker));
    };
    watch(Resource::Cpu, |invoker| invoker.cpu.node.saturation());
    watch(Resource::Slots, slots);
    watch(Resource::Memory, memory);
    watch(Resource::Memory, |invoker| invoker.bodies.saturation());
    watch(Resource::Connections, |invoker| {
        invoker.connections.limit.saturation()
    });
    let outbound = Arc::clone(outbound);
    saturation.watch(Resource::Slots, move || outbound.saturation());
}

/// Invocations that wait for their module do not count, because a new worker would lack it too.
fn slots(invoker: &Invoker) -> f64 {
    let admission = &invoker.admission;
    let ignored = invoker.runtime.callers_without_module();
    let ratio = |taken: usize, limit: usize| taken.saturating_sub(ignored) as f64 / limit as f64;
    let limits = admission.limits();
    let (running, _) = admission.load();
    admission
        .highest(|taken, _| ratio(taken, limits.per_namespace))
        .max(ratio(running as usize, limits.running))
}

fn memory(invoker: &Invoker) -> f64 {
    let ignored = invoker.runtime.callers_without_module() * UNKNOWN_PEAK;
    invoker
        .admission
        .highest(|_, holder| invoker.memory().saturation(holder, ignored))
}
