//! What all calls from one guest to another share, and `function_invoke` itself.
//!
//! | | `function_invoke` | Service binding | Call to an object |
//! |---|---|---|---|
//! | Slot | [`Fallback::Caller`] | [`Fallback::Caller`] or [`Fallback::Spare`] | none |
//! | Request id | [`CalleeId::Callers`] | [`CalleeId::Own`] | [`CalleeId::Own`] |
//! | A function calls itself | the stable version | its own version | the stable version |
//! | Counts toward the depth | yes | yes | no |
//! | Result | one frame | a [`reply`] | a [`reply`] |

mod failure;
pub(crate) mod host;
mod lineage;
pub(crate) mod reply;
mod run;
mod slots;

pub(crate) use failure::CallFailure;
pub(crate) use lineage::{CalleeId, EventChains, TooDeep, callee_lineage, chain_of, check_depth};
pub(crate) use slots::{
    CalleeSlot, Demand, FREE_SLOT_INTERVAL, Fallback, SpareSlots, callers_slot,
};
