//! The tenant's statements and queue messages that commit in the same entry as an object's changes (`commitWith`).

use orama_proto::limits::{DURABLE_ATTACHED_MAX_BYTES, DURABLE_ATTACHED_OPS_MAX};
use orama_proto::sql::{SqlError, SqlOp, SqlOutcome, SqlValue};

use crate::database::tables::violating_statement;
use crate::events::SendOps;

/// The size of a statement or a value in an entry, besides its content.
const FRAME_BYTES: usize = 16;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Attachment {
    /// It must come from [`crate::database::attached_statements`].
    Statement(SqlOp),
    Send(SendOps),
}

/// How much of an entry attachments take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct AttachedSize {
    pub(crate) ops: usize,
    pub(crate) bytes: usize,
}

impl AttachedSize {
    fn of_op(op: &SqlOp) -> Self {
        let content = |value: &SqlValue| match value {
            SqlValue::Text(text) => text.len(),
            SqlValue::Blob(bytes) => bytes.len(),
            SqlValue::Null | SqlValue::Integer(_) | SqlValue::Real(_) => 0,
        };
        let args = op.args.iter().map(|value| FRAME_BYTES + content(value));
        Self {
            ops: 1,
            bytes: FRAME_BYTES + op.sql.len() + args.sum::<usize>(),
        }
    }

    pub(crate) fn of(attachments: &[Attachment]) -> Self {
        let sizes = attachments.iter().map(|attachment| match attachment {
            Attachment::Statement(op) => Self::of_op(op),
            Attachment::Send(send) => Self::of_op(&send.add).plus(Self::of_op(&send.release)),
        });
        sizes.fold(Self::default(), Self::plus)
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            ops: self.ops + other.ops,
            bytes: self.bytes + other.bytes,
        }
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        Self {
            ops: self.ops - other.ops,
            bytes: self.bytes - other.bytes,
        }
    }

    /// Attachments cannot be staged, so those of a commit must fit into one entry.
    pub(crate) fn fits_one_commit(self) -> bool {
        self.ops <= DURABLE_ATTACHED_OPS_MAX && self.bytes <= DURABLE_ATTACHED_MAX_BYTES
    }
}

/// Why the database has rolled back a commit with attachments.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AttachmentError {
    #[error("a statement of commitWith failed: {0}")]
    Statement(SqlError),
    #[error("the queue of a message of commitWith is full")]
    QueueFull,
}

/// The statements of a commit's attachments, in the order of its entry.
pub(super) struct AttachedOps<'a> {
    ops: Vec<&'a SqlOp>,
    /// The tenant's come first, so that `last_insert_rowid()` and `changes()` never see the platform's rows.
    tenant_count: usize,
    pub(super) size: AttachedSize,
}

impl<'a> AttachedOps<'a> {
    pub(super) fn new(attachments: &'a [Attachment]) -> Self {
        let mut ops = Vec::new();
        let mut adds = Vec::new();
        let mut releases = Vec::new();
        for attachment in attachments {
            match attachment {
                Attachment::Statement(op) => ops.push(op),
                Attachment::Send(SendOps { add, release }) => {
                    adds.push(add);
                    // One for each queue is enough, and hundreds would use up the entry's steps.
                    if !releases.contains(&release) {
                        releases.push(release);
                    }
                }
            }
        }
        let tenant_count = ops.len();
        ops.extend(adds);
        ops.extend(releases);
        Self {
            ops,
            tenant_count,
            size: AttachedSize::of(attachments),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.ops.len()
    }

    pub(super) fn push_to(&self, entry: &mut Vec<SqlOp>) {
        entry.extend(self.ops.iter().copied().cloned());
    }

    /// The cause of a rollback, if the entry has these statements after its `guards`, which have passed. A deferred
    /// foreign key or a full database may be reported at any later statement, so the position does not excuse them.
    pub(super) fn blame(&self, guards: usize, outcome: &SqlOutcome) -> Option<AttachmentError> {
        let SqlOutcome::RolledBack { error, .. } = outcome else {
            return None;
        };
        if self.is_empty() {
            return None;
        }
        let sends = guards + self.tenant_count..guards + self.ops.len();
        if violating_statement(outcome).is_some_and(|failed| sends.contains(&failed)) {
            return Some(AttachmentError::QueueFull);
        }
        Some(AttachmentError::Statement(error.clone()))
    }
}
