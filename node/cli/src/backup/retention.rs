//! Decides which backups `orama backup prune` deletes. A backup expires only when enough newer backups can replace it.

use std::collections::BTreeSet;

use super::store::ClusterId;

/// Which backups to keep.
#[derive(Debug, Clone, Copy)]
pub struct Retention {
    /// The number of newest backups.
    pub keep: usize,
    /// The number of days whose last backup is kept too. Days without a backup do not count.
    pub keep_daily: usize,
    /// Whether the backups of all clusters count together.
    pub all_clusters: bool,
}

/// The source of a backup.
pub struct Origin {
    /// `None` for an empty backup, which is superseded by newer backups of any cluster.
    pub cluster: Option<ClusterId>,
    /// The id that the cluster reported, which a recovery or a restore changes.
    pub incarnation: Option<String>,
    /// `None` for a full-cluster backup.
    pub namespace: Option<String>,
    /// The number of its day, in UTC.
    pub day: u64,
}

/// For each backup, oldest first, whether it has expired. With `only`, just the backups of that namespace can expire.
///
/// Where a cluster has full backups, only these count towards `keep`, so that a backup of one namespace never displaces
/// a backup that can restore everything.
pub fn expired(backups: &[Origin], retention: Retention, only: Option<&str>) -> Vec<bool> {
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
        let newer = backups
            .iter()
            .skip(index + 1)
            .filter(same_cluster)
            .filter(|other| other.namespace.as_deref() == counted_namespace);
        let newer_days = BTreeSet::from_iter(newer.clone().map(|other| other.day));
        let is_daily = backup.namespace.as_deref() == counted_namespace
            && !newer_days.contains(&backup.day)
            && newer_days.len() < retention.keep_daily;
        !is_daily && newer.count() >= retention.keep
    };
    backups.iter().enumerate().map(has_expired).collect()
}

/// Whether no later backup of the same incarnation covers this one. The cluster that took its place may lack its writes.
pub fn is_last_of_incarnation(backups: &[Origin], index: usize) -> bool {
    let backup = &backups[index];
    let covers = |other: &Origin| {
        other.incarnation == backup.incarnation
            && (other.namespace.is_none() || other.namespace == backup.namespace)
    };
    backup.incarnation.is_some() && !backups[index + 1..].iter().any(covers)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A backup is written as its cluster (0 if it is empty), followed by its namespace if it has only one.
    fn deleted(backups: &str, keep: usize, only: Option<&str>) -> Vec<usize> {
        let origin = |text: &str| Origin {
            cluster: Some([text.as_bytes()[0]; 32]).filter(|_| text != "0"),
            incarnation: None,
            namespace: Some(text[1..].to_owned()).filter(|name| !name.is_empty()),
            day: 0,
        };
        let backups: Vec<Origin> = backups.split_whitespace().map(origin).collect();
        let retention = Retention {
            keep,
            keep_daily: 0,
            all_clusters: false,
        };
        let expired = expired(&backups, retention, only);
        (0..backups.len()).filter(|index| expired[*index]).collect()
    }

    #[test]
    fn pruning_after_every_backup_leaves_the_last_one_of_each_day() {
        let retention = Retention {
            keep: 2,
            keep_daily: 3,
            all_clusters: false,
        };
        let mut kept = Vec::new();
        for day in [1, 2, 5, 6] {
            for hour in 0..24 {
                kept.push((day, hour));
                let origins = kept.iter().map(|(day, _)| Origin {
                    cluster: Some([1; 32]),
                    incarnation: None,
                    namespace: None,
                    day: *day,
                });
                let mut verdicts = expired(&Vec::from_iter(origins), retention, None).into_iter();
                kept.retain(|_| verdicts.next() == Some(false));
            }
        }
        assert_eq!(kept, [(2, 23), (5, 23), (6, 22), (6, 23)]);
    }

    #[test]
    fn each_incarnation_has_a_last_backup() {
        let origin = |text: &str| Origin {
            cluster: Some([1; 32]),
            incarnation: Some(text[..1].to_owned()).filter(|id| id != "?"),
            namespace: Some(text[1..].to_owned()).filter(|name| !name.is_empty()),
            day: 0,
        };
        let backups = Vec::from_iter("? 1 1a 1 1a 1a 1b 2 2".split(' ').map(origin));
        let last = (0..backups.len()).filter(|index| is_last_of_incarnation(&backups, *index));
        assert_eq!(Vec::from_iter(last), [3, 5, 6, 8]);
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
