//! The nodes that store a copy of a file, as its record lists them.

use orama_proto::NodeId;
use orama_proto::sql::SqlValue;
use serde::Deserialize;

use super::StorageError;
use crate::database::tables::IntoSqlValue;

/// The column `holders`: sorted node ids, with spaces between them. It keeps that text, because statements group and
/// compare records by it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(super) struct Holders(String);

impl Holders {
    pub(super) fn new(mut nodes: Vec<NodeId>) -> Self {
        nodes.sort_unstable();
        nodes.dedup();
        let ids: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
        Self(ids.join(" "))
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        let ids = self.0.split_ascii_whitespace();
        ids.filter_map(|id| u64::from_str_radix(id, 16).ok().map(NodeId))
            .collect()
    }

    /// Like [`Self::nodes`], but fails for a file that a restore could not bring back.
    pub(super) fn for_reading(&self) -> Result<Vec<NodeId>, StorageError> {
        if self.0.is_empty() {
            return Err(StorageError::Lost);
        }
        Ok(self.nodes())
    }
}

impl IntoSqlValue for &Holders {
    fn into_sql_value(self) -> SqlValue {
        self.0.as_str().into_sql_value()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_nodes_have_the_same_stored_text() {
        let holders = Holders::new(vec![NodeId(u64::MAX), NodeId(10), NodeId(u64::MAX)]);
        let stored = "000000000000000a ffffffffffffffff";
        assert_eq!(holders.into_sql_value(), SqlValue::Text(stored.into()));
        let read: Holders = serde_json::from_value(stored.into()).unwrap();
        assert_eq!(read.nodes(), [NodeId(10), NodeId(u64::MAX)]);
    }
}
