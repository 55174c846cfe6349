//! One node's replica of a group's live state: the leader that it follows and the frames that it has applied.

use std::fmt;

use orama_proto::NodeId;
use serde::{Deserialize, Serialize};

use super::change::Effect;
use super::contents::Contents;

/// The period in which one node leads a group, from one election to the next.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub(super) struct Leadership {
    pub(super) term: u64,
    pub(super) node: NodeId,
}

/// A replica's progress. Replicas at the same position are identical, because a single leader orders all frames of a
/// leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub(super) struct Position {
    /// The leadership that made the last frame.
    pub(super) by: Leadership,
    pub(super) frame: u64,
}

/// A batch of effects that every replica applies atomically.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Frame {
    pub(super) by: Leadership,
    /// The position that a replica must have to apply this frame.
    pub(super) after: Position,
    pub(super) effects: Vec<Effect>,
}

impl Frame {
    /// The position of a replica after it has applied this frame.
    pub(super) fn position(&self) -> Position {
        Position {
            by: self.by,
            frame: self.after.frame + 1,
        }
    }
}

/// Why a replica rejected a command. The replica is unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Rejection {
    /// The replica follows a later leadership.
    Superseded(Leadership),
    /// The replica lacks earlier frames.
    Gap,
}

#[derive(Default)]
pub(super) struct Replica {
    pub(super) contents: Contents,
    at: Position,
    /// `false` while the replica is still receiving its initial state.
    complete: bool,
    leadership: Leadership,
    /// The last frame, kept for replicas that missed it when their leader failed.
    last: Option<Frame>,
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.contents.len();
        write!(f, "Copy({entries} entries, {:?})", self.position())
    }
}

impl Replica {
    /// The replica's position, or `None` while it is incomplete.
    pub(super) fn position(&self) -> Option<Position> {
        self.complete.then_some(self.at)
    }

    /// Whether the replica is complete and follows this leadership.
    pub(super) fn is_led_by(&self, by: Leadership) -> bool {
        self.complete && self.leadership == by
    }

    /// Follows this leadership, and rejects all older leaderships from now on.
    pub(super) fn follow(&mut self, by: Leadership) -> Result<Option<Position>, Rejection> {
        if by < self.leadership {
            return Err(Rejection::Superseded(self.leadership));
        }
        self.leadership = by;
        Ok(self.position())
    }

    /// Applies a frame from the current leader, even if an earlier leader created it. A duplicate frame is skipped.
    pub(super) fn apply(&mut self, from: Leadership, frame: Frame) -> Result<(), Rejection> {
        self.follow(from)?;
        if frame.position() == self.at {
            return Ok(());
        }
        if frame.after != self.at {
            return Err(Rejection::Gap);
        }
        self.at = frame.position();
        for effect in &frame.effects {
            self.contents.apply(effect.clone());
        }
        self.last = Some(frame);
        Ok(())
    }

    /// Empties the replica and sets its position. It becomes complete with the last chunk, or at once if `complete` is
    /// set.
    pub(super) fn reset(
        &mut self,
        from: Leadership,
        at: Position,
        complete: bool,
    ) -> Result<(), Rejection> {
        self.follow(from)?;
        self.contents = Contents::default();
        self.at = at;
        self.complete = complete;
        self.last = None;
        Ok(())
    }

    /// Adds a chunk of another replica, which must be at the same position.
    pub(super) fn fill(
        &mut self,
        from: Leadership,
        at: Position,
        chunk: Vec<Effect>,
        last: bool,
    ) -> Result<(), Rejection> {
        self.follow(from)?;
        if at != self.at {
            return Err(Rejection::Gap);
        }
        for effect in chunk {
            self.contents.apply(effect);
        }
        self.complete |= last;
        Ok(())
    }

    pub(super) fn last(&self) -> Option<&Frame> {
        self.last.as_ref()
    }
}
