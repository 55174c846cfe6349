//! Starts the layer that runs functions and records their invocations.

use std::sync::Arc;

use orama_cluster::JournalStore;
use prometheus::Registry;

use super::base::{Base, thread};
use super::pool_size::PoolSize;
use super::{HostServices, PlatformOptions, StartError, host_functions};
use crate::instrumentation::journal::{Journal, JournalOptions};
use crate::invoke::worker::{self, Admission, Confirmations, Invoker, Limits, Modules, Workers};
use crate::runtime::{Connections, ModuleLimits, Runtime, RuntimeOptions};

pub(super) fn start_journal(
    options: &PlatformOptions,
    base: &Base,
    store: JournalStore,
    registry: &Registry,
) -> Result<Journal, StartError> {
    let journal_options = JournalOptions {
        retention: options.log_retention,
        node: Some(options.node_name.as_str().into()),
        meta: Some(base.cluster.meta().clone()),
        ..JournalOptions::default()
    };
    let uses = Arc::clone(&base.uses);
    let thread = thread()?;
    let journal = if base.cluster.is_worker() {
        Journal::start_on_worker(
            base.cluster.clone(),
            uses,
            journal_options,
            thread,
            registry,
        )
    } else {
        Journal::start(store, uses, journal_options, thread, registry)
    }?;
    Ok(journal)
}

pub(super) fn start_invoker(
    options: &PlatformOptions,
    base: &Base,
    services: HostServices,
    journal: Journal,
    registry: &Registry,
) -> Result<Arc<Invoker>, StartError> {
    let memory = usize::try_from(options.memory).unwrap_or(usize::MAX);
    let host_functions = host_functions(services);
    let pool = PoolSize::for_process(options.max_running, memory);
    let max_instances = pool.instances;
    let module_memory = usize::try_from(options.module_memory).unwrap_or(usize::MAX);
    let runtime = Runtime::new(
        RuntimeOptions {
            compiled_dir: options.compiled_dir.clone(),
            compiler: options.compiler.clone(),
            shares_code_with: options.share_compiled_code.then(|| base.cluster.clone()),
            max_instances,
            warm_memory: usize::try_from(options.warm_memory).unwrap_or(usize::MAX),
            module_limits: ModuleLimits::for_process(module_memory, max_instances),
            memory: Arc::clone(&base.budget),
        },
        host_functions,
        registry,
    )?;
    let modules = Arc::new(Modules::new(runtime.clone(), base.blobs.clone()));
    let metrics = Arc::new(worker::Metrics::register(registry)?);
    let limits = Limits {
        running: options.max_running,
        per_namespace: options.max_running_per_namespace,
        queued_per_namespace: options.max_queued_per_namespace,
        wait: options.max_queue_wait,
    };
    Ok(Arc::new(Invoker {
        catalog: Arc::new(base.cluster.meta().clone()),
        confirmations: Confirmations::register(registry)?,
        runtime,
        modules,
        admission: Admission::new(limits, Arc::clone(&base.budget), Arc::clone(&metrics)),
        bodies: Arc::clone(&base.bodies),
        cpu: Arc::clone(&base.cpu),
        quotas: base.quotas.clone(),
        long_requests: worker::long_request_rules(
            options.max_request_duration,
            base.cluster.meta().clone(),
            base.quotas.clone(),
            registry,
        )?,
        connections: Connections::register(pool.waiting, registry)?,
        socket_closes: worker::close_limit(registry)?,
        workers: Workers::new(),
        telemetry: base.telemetry.clone(),
        journal,
        metrics,
        router: base.router.clone(),
    }))
}
