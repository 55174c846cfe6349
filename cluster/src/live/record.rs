//! The list of nodes with a complete replica of a group's live state. This is the only live state in the group's log.
//! The next leader uses it to find the replicas.

use std::collections::BTreeSet;
use std::fmt;

use orama_proto::NodeId;

use super::replica::Leadership;

/// The format's version, which is the first word of the record.
const VERSION: &str = "1";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) by: Leadership,
    /// The nodes with a complete replica. Each has every acknowledged change.
    pub(super) holders: BTreeSet<NodeId>,
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{VERSION} {} {}", self.by.term, self.by.node.0)?;
        for holder in &self.holders {
            write!(f, " {}", holder.0)?;
        }
        Ok(())
    }
}

impl Record {
    /// Returns `None` for the format of a later release.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let numbers: Result<Vec<u64>, _> = text
            .strip_prefix(VERSION)?
            .split_ascii_whitespace()
            .map(str::parse)
            .collect();
        let numbers = numbers.ok()?;
        let (&[term, node], holders) = numbers.split_first_chunk()?;
        let node = NodeId(node);
        Some(Self {
            by: Leadership { term, node },
            holders: holders.iter().copied().map(NodeId).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_reads_back() {
        let record = Record {
            by: Leadership {
                term: 7,
                node: NodeId(u64::MAX),
            },
            holders: [NodeId(3), NodeId(u64::MAX)].into(),
        };
        let text = record.to_string();
        assert_eq!(text, "1 7 18446744073709551615 3 18446744073709551615");
        assert_eq!(Record::parse(&text), Some(record));
        assert_eq!(Record::parse("1 7"), None);
        assert_eq!(Record::parse("2 7 1"), None);
    }
}
