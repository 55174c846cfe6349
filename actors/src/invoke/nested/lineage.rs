//! What a callee inherits from its caller.

use std::sync::Arc;

use orama_proto::invocation::{ChainId, Lineage};
use orama_proto::limits::CALL_DEPTH_MAX;
use orama_proto::{FunctionName, RequestId};

use crate::hostfn::CallerContext;
use crate::runtime::guest::Guest;

#[derive(Debug, thiserror::Error)]
#[error("functions may call each other {CALL_DEPTH_MAX} deep")]
pub(crate) struct TooDeep;

pub(crate) fn check_depth(context: &CallerContext) -> Result<(), TooDeep> {
    if context.lineage.call_depth >= CALL_DEPTH_MAX {
        return Err(TooDeep);
    }
    Ok(())
}

/// The lineage of a function that the caller starts.
pub(crate) fn callee_lineage(context: &CallerContext) -> Lineage {
    Lineage {
        call_depth: context.lineage.call_depth + 1,
        attempt: 0,
        ..context.lineage
    }
}

/// The request id of a callee.
#[derive(Clone, Copy)]
pub(crate) enum CalleeId {
    /// For a callee that ends with its caller.
    Callers,
    /// For one that may outlive it. The id names its cause, for traces.
    Own,
}

impl CalleeId {
    pub(crate) fn derive(self, id: &RequestId, caller: &FunctionName) -> RequestId {
        match self {
            Self::Callers => id.clone(),
            Self::Own => id.cause(Some(caller)),
        }
    }
}

/// The host state of an object, which knows the call chain of each running event.
pub(crate) trait EventChains: Send + Sync {
    fn chain_of(&self, event: u32) -> Option<ChainId>;
}

/// The chain that a guest's call continues. A script that is an object names the `event` from which the call descends.
pub(crate) fn chain_of(guest: &mut Guest, event: Option<u32>) -> Option<ChainId> {
    guest.lineage.chain.or_else(|| {
        let event = event?;
        let object: &mut Option<Arc<dyn EventChains>> = guest.host_state.get_or_default();
        object.as_ref()?.chain_of(event)
    })
}
