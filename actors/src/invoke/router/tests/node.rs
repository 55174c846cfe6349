//! A node of a test: a real runtime, workers and journal over a fake mesh.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use orama_cluster::JournalStore;
use orama_proto::function::FunctionVersion;
use orama_proto::invocation::InvocationRecord;
use orama_proto::journal::JournalQuery;
use orama_proto::{ApiError, NodeId};
use prometheus::Registry;
use tokio::sync::Semaphore;

use super::fakes::{Disk, Functions, Gate, Services, Shared};
use super::net::{FakePeers, Net};
use super::{invoke, until};
use crate::admission::cpu::{Cpu, CpuOptions};
use crate::budget::MemoryBudget;
use crate::instrumentation::journal::{Journal, JournalOptions};
use crate::invoke::router::Router;
use crate::invoke::router::peers::ConnectedPeer;
use crate::invoke::worker::{self, Admission, Confirmations, Invoker, Limits, Modules, Workers};
use crate::invoke::{BodyMemory, Invoke, InvokeOutput};
use crate::platform::HostServices;
use crate::runtime::{Compiler, Connections, LongRequests, ModuleLimits, Runtime, RuntimeOptions};

pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) invoker: Arc<Invoker>,
    pub(super) router: Router,
    pub(super) functions: Arc<Functions>,
    pub(super) gate: Arc<Gate>,
    pub(super) net: Net,
    pub(super) disk: Disk,
    journal: JournalStore,
    _dir: tempfile::TempDir,
}

impl Node {
    /// Starts a node that may run this many functions.
    pub(super) fn start(net: &Net, number: u64, name: &str, running: usize, disk: &Disk) -> Self {
        Self::with_limits(net, number, name, (running, running), disk)
    }

    /// Starts a node that may run this many functions, and this many of one namespace.
    pub(super) fn with_limits(
        net: &Net,
        number: u64,
        name: &str,
        (running, per_namespace): (usize, usize),
        disk: &Disk,
    ) -> Self {
        let id = NodeId(number);
        let registry = Registry::new();
        let member = ConnectedPeer {
            id,
            name: name.to_owned(),
            active: true,
            is_worker: false,
        };
        net.members.lock().insert(id, member);
        let dir = tempfile::tempdir().unwrap();
        let memory = MemoryBudget::register(1 << 30, &registry).unwrap();
        let options = RuntimeOptions {
            shares_code_with: None,
            compiled_dir: dir.path().join("compiled"),
            compiler: Compiler::InProcess,
            max_instances: 16,
            module_limits: ModuleLimits {
                bytes: 1 << 30,
                files: 1_000,
            },
            warm_memory: 16 << 20,
            memory: Arc::clone(&memory),
        };
        let gate = Arc::new(Gate {
            waiting: AtomicUsize::new(0),
            open: Semaphore::new(0),
        });
        let services = Arc::new(Services(Arc::clone(&gate)));
        let outbound = Arc::new(crate::outbound::tests::client());
        let host_functions = HostServices::imports_without_node(outbound)
            .with_fake(crate::secrets::host::FAMILY, services);
        let runtime = Runtime::new(options, host_functions, &registry).unwrap();
        let store = JournalStore::open(&dir.path().join("journal"), 1 << 30).unwrap();
        let thread = actix::Arbiter::new();
        let options = JournalOptions::default();
        let journal =
            Journal::start(store.clone(), Arc::default(), options, thread, &registry).unwrap();
        let metrics = Arc::new(worker::Metrics::register(&registry).unwrap());
        let limits = Limits {
            running,
            per_namespace,
            queued_per_namespace: 16,
            wait: Duration::from_secs(20),
        };
        let peers = Arc::new(FakePeers {
            net: net.clone(),
            node_id: id,
        });
        let cpu = Cpu::new(CpuOptions::default(), Default::default(), &registry).unwrap();
        let router = Router::with_peers(id, name, Some(peers), &cpu, &registry).unwrap();
        let functions = Arc::<Functions>::default();
        let invoker = Arc::new(Invoker {
            catalog: Arc::new(Shared(Arc::clone(&functions))),
            confirmations: Confirmations::register(&registry).unwrap(),
            modules: Arc::new(Modules::new(runtime.clone(), disk.clone())),
            runtime,
            bodies: Arc::new(
                BodyMemory::register("requests", 1 << 20, &memory, &registry).unwrap(),
            ),
            admission: Admission::new(limits, memory, Arc::clone(&metrics)),
            cpu,
            quotas: crate::admission::quotas::Quotas::default(),
            long_requests: LongRequests::new(Duration::from_secs(3600), |_| Some(1), &registry)
                .unwrap(),
            connections: Connections::register(16, &registry).unwrap(),
            socket_closes: crate::invoke::worker::close_limit(&registry).unwrap(),
            workers: Workers::new(),
            telemetry: crate::instrumentation::telemetry::Telemetry::default(),
            journal,
            metrics,
            router: router.clone(),
        });
        router.start(&invoker).unwrap();
        Self {
            id,
            invoker,
            router,
            functions,
            gate,
            net: net.clone(),
            disk: disk.clone(),
            journal: store,
            _dir: dir,
        }
    }

    /// Adds the version and loads its module.
    pub(super) async fn deploy(&self, function: &Arc<FunctionVersion>) {
        self.functions.known.lock().push(Arc::clone(function));
        self.invoker.modules.get(function.wasm_cid).await.unwrap();
    }

    /// Runs an invocation in the background.
    pub(super) fn spawn(
        &self,
        invoke: Invoke,
    ) -> tokio::task::JoinHandle<Result<InvokeOutput, ApiError>> {
        let invoker = Arc::clone(&self.invoker);
        actix::spawn(async move { invoker.invoke(invoke).await })
    }

    /// Fills the namespace's slots with guests that wait at the gate.
    pub(super) async fn fill(&self, function: &FunctionVersion) {
        let slots = self.invoker.admission.limits().per_namespace;
        let before = self.gate.waiting.load(Ordering::SeqCst);
        for _ in 0..slots {
            // The version may have been replaced.
            let mut request = invoke(function);
            request.principal = Arc::new(orama_proto::invocation::Principal::Admin);
            drop(self.spawn(request));
        }
        until(|| self.gate.waiting.load(Ordering::SeqCst) == before + slots).await;
    }

    /// Waits until this node knows that `other` runs this many functions.
    pub(super) async fn sees(&self, other: &Self, running: u32) {
        let seen = |(id, load): &(NodeId, orama_proto::load::LoadReport)| {
            *id == other.id && load.running == running
        };
        until(|| self.router.loads().iter().any(seen)).await;
    }

    pub(super) async fn records(&self, function: &FunctionVersion) -> Vec<InvocationRecord> {
        assert!(self.invoker.journal.flush(Duration::from_secs(10)).await);
        let query =
            JournalQuery::for_function(function.namespace.clone(), function.name.clone(), 50);
        let found = self.journal.search(&query, Duration::from_secs(10));
        found.unwrap().records
    }

    /// Waits until no function runs and no request is being handled.
    pub(super) async fn idle(&self) {
        let left = self.invoker.admission.idle(Duration::from_secs(10)).await;
        assert_eq!((left, self.invoker.admission.load()), (0, (0, 0)));
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.router.stop();
        self.invoker.journal.stop();
        self.net.links.stop(self.id);
    }
}
