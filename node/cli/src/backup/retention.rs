//! Decides which backups `orama backup prune` deletes. A backup expires only when enough newer backups can replace it.

use super::store::ClusterId;

/// The source of a backup.
pub struct Origin {
    /// `None` for an empty backup, which is superseded by newer backups of any cluster.
    pub cluster: Option<ClusterId>,
    /// `None` for a full-cluster backup.
    pub namespace: Option<String>,
}

/// For each backup, oldest first, whether it has expired. With `only`, just the backups of that namespace can expire.
///
/// Where a cluster has full backups, only these count towards `keep`, so that a backup of one namespace never displaces
/// a backup that can restore everything.
pub fn expired(backups: &[Origin], keep: usize, only: Option<&str>) -> Vec<bool> {
    let has_expired = |(index, backup): (usize, &Origin)| {
        let same_cluster =
            |other: &&Origin| backup.cluster.is_none() || other.cluster == backup.cluster;
        let has_full = backups
            .iter()
            .filter(same_cluster)
            .any(|other| other.namespace.is_none());
        let counted_namespace = match only {
            Some(_) if backup.namespace.as_deref() != only => return false,
            None if has_full => None,
            _ => backup.namespace.as_deref(),
        };
        let newer = backups.iter().skip(index + 1).filter(same_cluster);
        newer
            .filter(|other| other.namespace.as_deref() == counted_namespace)
            .count()
            >= keep
    };
    backups.iter().enumerate().map(has_expired).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A backup is written as its cluster (0 if it is empty), followed by its namespace if it has only one.
    fn deleted(backups: &str, keep: usize, only: Option<&str>) -> Vec<usize> {
        let origin = |text: &str| Origin {
            cluster: Some([text.as_bytes()[0]; 32]).filter(|_| text != "0"),
            namespace: Some(text[1..].to_owned()).filter(|name| !name.is_empty()),
        };
        let backups: Vec<Origin> = backups.split_whitespace().map(origin).collect();
        let expired = expired(&backups, keep, only);
        (0..backups.len()).filter(|index| expired[*index]).collect()
    }

    #[test]
    fn backup_expires_only_when_newer_backups_cover_it() {
        for (backups, keep, only, expected) in [
            ("1 1a 1 1a 1a", 1, None, &[0, 1][..]),
            ("1 1a 1 1a 1a", 2, None, &[]),
            ("1 1a 1 1a 1a", 9, None, &[]),
            ("1a 1a 1a", 2, None, &[0]),
            ("", 2, None, &[]),
            ("1a 1b 1b", 1, None, &[1]),
            ("1 1 0 0 0", 1, None, &[0, 2, 3]),
            ("1 1a 2 2 2", 2, None, &[2]),
            ("1 0 1 1", 2, None, &[0, 1]),
            ("1 1a 1b 1 1a 1b 1", 1, Some("a"), &[1]),
        ] {
            assert_eq!(
                deleted(backups, keep, only),
                expected,
                "{backups}, keep {keep}"
            );
        }
    }
}
