//! The limits whose violation a [`DataError::Limit`] reports.

use orama_raft::ENTRY_MAX_BYTES;

use super::{DataError, KEY_MAX_BYTES, REGISTERS_MAX, VALUE_MAX_BYTES};

/// The limit that a request exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LimitCause {
    #[error("bytes of a key")]
    KeySize,
    #[error("NUL at the beginning of a key")]
    ReservedKey,
    #[error("bytes of a value")]
    ValueSize,
    /// A replica rejected the entry, and its reply does not say which of the two was too long.
    #[error("bytes of a key or value")]
    KeyOrValueSize,
    #[error("registers of a group")]
    RegisterCount,
    #[error("bytes of a log entry")]
    EntrySize,
}

impl LimitCause {
    /// Whether a register's value was, or may have been, too large.
    pub fn is_value_size(self) -> bool {
        matches!(self, Self::ValueSize | Self::KeyOrValueSize)
    }

    /// The error for a request that exceeds this limit.
    pub(super) fn exceeded(self) -> DataError {
        let limit = match self {
            Self::KeySize => KEY_MAX_BYTES,
            Self::ReservedKey => 0,
            Self::ValueSize | Self::KeyOrValueSize => VALUE_MAX_BYTES,
            Self::RegisterCount => REGISTERS_MAX,
            Self::EntrySize => ENTRY_MAX_BYTES,
        };
        DataError::Limit { cause: self, limit }
    }
}

#[cfg(test)]
mod tests {
    use super::LimitCause::*;

    #[test]
    fn errors_name_the_cause_and_its_limit() {
        for (cause, message) in [
            (KeySize, "bytes of a key: the limit is 256"),
            (ReservedKey, "NUL at the beginning of a key: the limit is 0"),
            (ValueSize, "bytes of a value: the limit is 4096"),
            (KeyOrValueSize, "bytes of a key or value: the limit is 4096"),
            (RegisterCount, "registers of a group: the limit is 10000"),
        ] {
            assert_eq!(cause.exceeded().to_string(), message);
            assert_eq!(cause.is_value_size(), message.contains("value"));
        }
        assert!(!EntrySize.is_value_size());
    }
}
