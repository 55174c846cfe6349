//! Publishes a version only when it is ready to run on every node.
//!
//! Compiling a module takes seconds. A deploy therefore first has the connected members prepare the
//! module, while the old version keeps serving. It then publishes the version, and waits until these members have
//! applied the change. No caller waits for a compiler, and calls after the deploy's response get the new version.
//!
//! Preparing includes the startup snapshot, so that the first invocations are as fast as later ones. If the snapshot is
//! late, the version is published without it.
//!
//! One member compiles, and the others fetch its code. Workers fetch it too, but the deploy does not wait for them.
//!
//! A member that cannot prepare the module in time does not delay the others. The response names it, and it forwards
//! invocations to other nodes until it has the module.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use orama_cluster::{CallError, Callers, Declined, Incoming, Lane, Mesh, Service, rpc};
use orama_proto::api::LateNode;
use orama_proto::command::MetaCommand;
use orama_proto::durable_objects::AppliedClassChanges;
use orama_proto::function::{FunctionSpec, FunctionVersion};
use orama_proto::gather::{GATHER_VERSION, PrepareRequest, Program};
use orama_proto::record::{self, RecordError};
use orama_proto::{ApiError, ContentId, FunctionName, NodeId, RequestId};
use tokio::time::timeout;

use super::Deployer;
use super::classes::{ClassUpdate, note_changes};
use crate::errors::{self, LoadError};
use crate::metadata::unconfirmed_trigger_warning;
use crate::runtime::{Compile, ModuleError, REJECTED, Runtime, compilers_for, wants_snapshot};

/// How long a node may take to prepare a module, or its snapshot.
const PREPARE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the members that have prepared a module may take to learn that it is published.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The module and snapshot that nodes need before a version can serve requests.
#[derive(Debug, Clone)]
pub(super) struct Preparation {
    module: ContentId,
    /// The program whose snapshot is wanted. It has all of the function's variables until the module is known.
    snapshot: Option<Program>,
}

impl Preparation {
    pub(super) fn new(module: ContentId, function: &FunctionName, spec: &FunctionSpec) -> Self {
        let snapshot = wants_snapshot(spec).then(|| Program::of(module, function, spec));
        Self { module, snapshot }
    }

    /// For a version that exists.
    pub(super) fn for_version(version: &FunctionVersion) -> Self {
        Self::new(version.wasm_cid, &version.name, &version.spec)
    }

    /// For a module that no function is known to run yet.
    pub(super) fn for_module(module: ContentId) -> Self {
        let snapshot = None;
        Self { module, snapshot }
    }

    /// What a deploy waits for, once this node has loaded the module.
    fn awaited(&self, runtime: &Runtime) -> Self {
        let mut snapshot = self
            .snapshot
            .clone()
            .filter(|_| !runtime.defers_snapshots());
        let wants_env = runtime.loaded(&self.module).is_some_and(|it| it.wants_env);
        if let Some(program) = snapshot.as_mut().filter(|_| !wants_env) {
            program.env.clear();
        }
        Self { snapshot, ..*self }
    }

    async fn module_on(&self, mesh: &Mesh, node: NodeId) -> Result<(), String> {
        let module = self.module;
        call(
            mesh,
            node,
            record::encode(GATHER_VERSION, &PrepareRequest { module }),
        )
        .await
    }

    async fn snapshot_on(&self, mesh: &Mesh, node: NodeId) {
        if let Some(program) = &self.snapshot
            && let Err(why) = call(mesh, node, program.encode()).await
        {
            // The node is still ready: its invocations start without a snapshot.
            tracing::debug!(%node, why, "a snapshot was not waited for");
        }
    }
}

async fn call(
    mesh: &Mesh,
    node: NodeId,
    request: Result<Vec<u8>, RecordError>,
) -> Result<(), String> {
    let request = Bytes::from(request.map_err(|error| error.to_string())?);
    let deadline = Instant::now() + PREPARE_TIMEOUT;
    let response = mesh.call(node, Lane::Calls, Service::Prepare, request, deadline);
    response.await.map(drop).map_err(reason)
}

/// A version that is now the current one.
#[derive(Debug)]
pub struct Published {
    pub function: FunctionVersion,
    /// The version that was current before.
    pub replaces: Option<u64>,
    /// The names of the nodes that have the new version ready.
    pub ready_nodes: Vec<String>,
    pub late_nodes: Vec<LateNode>,
    /// Problems of a script, such as a trigger without a handler.
    pub warnings: Vec<String>,
    pub class_changes: Vec<AppliedClassChanges>,
}

/// Versions that became the current ones at the same moment.
#[derive(Debug, Default)]
pub struct AtomicDeployment {
    /// Each new version, with the number of the version that it replaces.
    pub functions: Vec<(FunctionVersion, Option<u64>)>,
    /// The names of the nodes that have the new versions ready.
    pub ready_nodes: Vec<String>,
    pub late_nodes: Vec<LateNode>,
    /// Problems of scripts, such as a trigger without a handler.
    pub warnings: Vec<String>,
    pub class_changes: Vec<AppliedClassChanges>,
}

impl AtomicDeployment {
    /// Converts the result of a command that creates exactly one version.
    ///
    /// # Errors
    /// An internal error if there is no version.
    pub(super) fn into_single(mut self) -> Result<Published, ApiError> {
        let missing = || errors::unexpected("publishing returned no version");
        let (function, replaces) = self.functions.pop().ok_or_else(missing)?;
        Ok(Published {
            function,
            replaces,
            ready_nodes: self.ready_nodes,
            late_nodes: self.late_nodes,
            warnings: self.warnings,
            class_changes: self.class_changes,
        })
    }
}

impl Deployer {
    /// Prepares the modules of versions on every node, updates their classes, then creates the versions by `command`.
    pub(super) async fn publish_prepared(
        &self,
        request_id: &RequestId,
        preparations: &[Preparation],
        classes: Vec<ClassUpdate>,
        command: MetaCommand,
        earlier_voters: &[NodeId],
    ) -> Result<AtomicDeployment, ApiError> {
        let mut nodes: Vec<NodeResult> = Vec::new();
        for preparation in preparations {
            let prepared = self.prepare_everywhere(preparation).await;
            // A node is ready when it has all modules. Members that joined or left meanwhile do not count.
            nodes = if nodes.is_empty() {
                prepared
            } else {
                merge_results(nodes, prepared)
            };
        }
        let mut class_changes = Vec::new();
        let published = async {
            self.apply_classes(classes, &command, &mut class_changes)
                .await?;
            self.publish(request_id, command).await
        };
        let published = published.await;
        let functions = published.map_err(|error| note_changes(error, &class_changes))?;
        self.replicate_to_new_voters(&functions, earlier_voters)
            .await;
        self.await_applied(&mut nodes).await;
        let mut ready_nodes = Vec::new();
        let mut late_nodes = Vec::new();
        for NodeResult { name, prepared, .. } in nodes {
            match prepared {
                Ok(()) => ready_nodes.push(name),
                Err(reason) => late_nodes.push(LateNode { name, reason }),
            }
        }
        for LateNode { name, reason } in &late_nodes {
            tracing::warn!(%request_id, node = name, reason, "published before a node was ready");
        }
        let mut warnings = Vec::new();
        for function in &functions {
            warnings.extend(self.top_level_warning(function));
            warnings.extend(self.memory_warning(function));
            warnings.extend(self.uncalled_handlers(function));
            warnings.extend(
                self.missing_handlers(&function.namespace, &function.name)
                    .await,
            );
        }
        if functions.iter().any(|it| self.has_added_topic(it)) {
            warnings.extend(unconfirmed_trigger_warning(
                &self.meta.unconfirmed_nodes().await,
            ));
        }
        let with_previous = |function: FunctionVersion| {
            let previous = self.version_before(&function);
            (function, previous)
        };
        Ok(AtomicDeployment {
            functions: functions.into_iter().map(with_previous).collect(),
            ready_nodes,
            late_nodes,
            warnings,
            class_changes,
        })
    }

    /// Whether the command that created this version also created a trigger on a topic.
    fn has_added_topic(&self, created: &FunctionVersion) -> bool {
        self.meta
            .triggers(&created.namespace, Some(&created.name))
            .iter()
            .any(|it| it.topics.is_some() && it.record.created_at == created.created_at)
    }

    /// The version that was current before this one was created.
    fn version_before(&self, created: &FunctionVersion) -> Option<u64> {
        let versions = self.meta.versions(&created.namespace, &created.name)?;
        let released = versions.iter().filter(|stored| stored.is_released());
        let older = released.map(|stored| stored.version);
        older.filter(|version| *version < created.version).max()
    }

    /// Has this node and all members prepare a version.
    pub(super) async fn prepare_everywhere(&self, preparation: &Preparation) -> Vec<NodeResult> {
        let local = NodeResult {
            id: self.cluster.node_id(),
            name: self.cluster.name().to_owned(),
            prepared: self.load_module(preparation.module).await,
        };
        let preparation = &preparation.awaited(&self.runtime);
        let Some(mesh) = self.cluster.mesh() else {
            self.prepare_local_snapshot(preparation).await;
            return vec![local];
        };
        let members = self.cluster.others();
        // No node accepts code from a worker.
        if self.cluster.is_worker()
            && let Some(compiler) = compilers_for(&self.cluster, preparation.module).first()
            && preparation.module_on(mesh, compiler.id).await.is_ok()
        {
            preparation.snapshot_on(mesh, compiler.id).await;
        }
        let modules = join_all(members.into_iter().map(|member| async move {
            NodeResult {
                prepared: preparation.module_on(mesh, member.id).await,
                id: member.id,
                name: member.name,
            }
        }));
        let (mut nodes, ()) = tokio::join!(modules, self.prepare_local_snapshot(preparation));
        self.notify_workers(mesh, preparation);
        let mut snapshots = Vec::new();
        for node in nodes.iter().filter(|node| node.prepared.is_ok()) {
            snapshots.push(preparation.snapshot_on(mesh, node.id));
        }
        join_all(snapshots).await;
        nodes.push(local);
        nodes.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        nodes
    }

    fn notify_workers(&self, mesh: &Mesh, preparation: &Preparation) {
        for &node in self.cluster.topology().workers.keys() {
            if node == self.cluster.node_id() {
                continue;
            }
            let mesh = mesh.clone();
            let preparation = preparation.clone();
            tokio::spawn(async move {
                if preparation.module_on(&mesh, node).await.is_ok() {
                    preparation.snapshot_on(&mesh, node).await;
                }
            });
        }
    }

    async fn prepare_local_snapshot(&self, preparation: &Preparation) {
        if let Some(program) = preparation.snapshot.clone() {
            // If the snapshot times out, publish the version without it.
            let _ = timeout(PREPARE_TIMEOUT, self.prepare_snapshot(program)).await;
        }
    }

    /// Makes the snapshot of a program whose module is loaded.
    async fn prepare_snapshot(&self, program: Program) {
        if let Some(module) = self.runtime.loaded(&program.module) {
            self.take_snapshot(module, program).await;
        }
    }

    async fn load_module(&self, module: ContentId) -> Result<(), String> {
        self.modules.get(module).await.map(drop).map_err(|error| {
            tracing::warn!(%module, %error, "a module that is to be published was not prepared");
            match error {
                LoadError::Module(ModuleError::Invalid(why)) => format!("{REJECTED}{why}"),
                _ => "it could not load the module".to_owned(),
            }
        })
    }

    /// Waits until the nodes that are ready have applied the metadata as far as this node.
    async fn await_applied(&self, nodes: &mut [NodeResult]) {
        let local_id = self.cluster.node_id();
        let index = self.meta.applied_index();
        let deadline = Instant::now() + APPLY_TIMEOUT;
        let others = nodes.iter_mut().filter(|node| node.id != local_id);
        let applied = others.map(|node| async move {
            if node.prepared.is_ok() && !self.meta.applied_on(node.id, index, deadline).await {
                node.prepared = Err("it has not heard of the new version yet".to_owned());
            }
        });
        join_all(applied).await;
    }
}

/// The result of preparing a module on one node.
pub(super) struct NodeResult {
    id: NodeId,
    name: String,
    /// The error says why the node could not prepare the module.
    prepared: Result<(), String>,
}

/// Merges the results for two modules, and keeps each node's first error.
fn merge_results(first: Vec<NodeResult>, second: Vec<NodeResult>) -> Vec<NodeResult> {
    let merge = |node: NodeResult| {
        let other = second
            .iter()
            .find(|other| other.id == node.id)
            .map_or(Ok(()), |other| other.prepared.clone());
        NodeResult {
            prepared: node.prepared.and(other),
            ..node
        }
    };
    first.into_iter().map(merge).collect()
}

/// Explains to the author of a deploy why a member has not prepared the module.
fn reason(error: CallError) -> String {
    match error {
        CallError::NotSent(_) | CallError::Lost(_) | CallError::Undecodable(_) => {
            "it cannot be reached".to_owned()
        }
        CallError::Busy(_) => "it is overloaded".to_owned(),
        CallError::Deadline(_) => format!(
            "it has not compiled the module within {} s",
            PREPARE_TIMEOUT.as_secs()
        ),
        CallError::Declined { why, .. } => why,
        CallError::TooLarge { .. } => error.to_string(),
    }
}

/// Handles requests from other nodes to prepare a module, or its snapshot.
pub(super) fn serve(deployer: &Arc<Deployer>) {
    if let Some(mesh) = deployer.cluster.mesh() {
        // Accept any peer: the deploy may come from a new node that this member does not know yet.
        let handler = rpc::handler(deployer, Callers::AnyPeer, respond);
        mesh.serve(Service::Prepare, handler);
    }
}

async fn respond(deployer: Arc<Deployer>, call: Incoming) -> Result<Bytes, Declined> {
    if let Some(program) = Program::decode(&call.body)? {
        if deployer.cluster.is_worker() {
            deployer.fetch_snapshot(program).await;
        } else {
            deployer.prepare_snapshot(program).await;
        }
    } else {
        let PrepareRequest { module } = record::decode(GATHER_VERSION, &call.body)?;
        if deployer.cluster.is_worker() {
            let fetched = deployer.modules.prefetch(module, Compile::Never).await;
            fetched.map_err(|error| Declined(error.to_string()))?;
        } else {
            deployer.load_module(module).await.map_err(Declined)?;
        }
    }
    Ok(Bytes::new())
}
