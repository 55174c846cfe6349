//! Has a member compile for a worker. A worker may be too small for a compiler, and an autoscaler takes compiling for
//! load.

use std::time::{Duration, Instant};

use bytes::Bytes;
use orama_cluster::{CallError, Cluster, Lane, Mesh, Service};
use orama_proto::gather::{GATHER_VERSION, PrepareRequest, Program};
use orama_proto::record::{self, RecordError};
use orama_proto::topology::Member;
use orama_proto::{ContentId, NodeId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::runtime::compiler_process::COMPILE_TIMEOUT;

/// A member gives up a request after 30 seconds, and goes on compiling. So the worker asks again before that.
const CALL_TIMEOUT: Duration = Duration::from_secs(25);

/// Begins the reason with which a node declines a module that it would never load.
pub(crate) const REJECTED: &str = "it rejects the module: ";

#[derive(Debug, thiserror::Error)]
pub(super) enum NotPrepared {
    #[error("{REJECTED}{0}")]
    Rejected(String),
    #[error(transparent)]
    Request(#[from] RecordError),
    #[error(transparent)]
    Call(#[from] CallError),
}

/// The healthy members, in an order that depends on the module. So all workers ask the same member, which also has the
/// module's compiled functions when it takes the snapshot.
pub(crate) fn in_order(cluster: &Cluster, module: ContentId) -> Vec<Member> {
    let mut members = cluster.linked();
    members.retain(|member| cluster.mesh().is_some_and(|it| it.is_healthy(member.id)));
    let module = module.to_string();
    members.sort_by_key(|member| xxh3_64_with_seed(module.as_bytes(), member.id.0));
    members
}

/// Returns when the member has loaded the module, and has tried to take the snapshot of `program`.
pub(super) async fn prepare(
    mesh: &Mesh,
    member: NodeId,
    module: ContentId,
    program: Option<Program>,
) -> Result<(), NotPrepared> {
    let request = record::encode(GATHER_VERSION, &PrepareRequest { module })?;
    call(mesh, member, request.into()).await?;
    if let Some(program) = program {
        call(mesh, member, program.encode()?.into()).await?;
    }
    Ok(())
}

async fn call(mesh: &Mesh, member: NodeId, request: Bytes) -> Result<(), NotPrepared> {
    let give_up_at = Instant::now() + COMPILE_TIMEOUT + CALL_TIMEOUT;
    loop {
        let deadline = Instant::now() + CALL_TIMEOUT;
        let call = mesh.call(
            member,
            Lane::Calls,
            Service::Prepare,
            request.clone(),
            deadline,
        );
        match call.await {
            Err(CallError::Deadline(_)) if Instant::now() < give_up_at => {}
            Err(CallError::Declined { why, .. }) if why.starts_with(REJECTED) => {
                return Err(NotPrepared::Rejected(why[REJECTED.len()..].to_owned()));
            }
            result => return Ok(result.map(drop)?),
        }
    }
}
