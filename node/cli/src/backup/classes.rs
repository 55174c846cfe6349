//! Detects that a deploy has changed Durable Object classes during a backup.
//!
//! The classes are in the database and the versions that declare them in the metadata, and the two are copied one
//! after the other. A restored version must not declare a class that the restored database does not know.

use std::collections::{BTreeMap, BTreeSet};

use orama_proto::backup::{FunctionRecord, VersionRecord};
use orama_proto::function::FunctionOptions;

/// Whether a version that was deployed between two reads declares other classes than its function did at the first.
pub(super) fn have_changed(before: &[FunctionRecord], after: &[FunctionRecord]) -> bool {
    let newest = before.iter().filter_map(|it| it.versions.last());
    let newest = BTreeMap::from_iter(newest.map(|it| (it.version.name.as_str(), it)));
    let mut versions = after.iter().flat_map(|it| &it.versions);
    versions.any(|record| match newest.get(record.version.name.as_str()) {
        Some(known) => {
            record.version.version > known.version.version && declared(record) != declared(known)
        }
        None => !declared(record).is_empty(),
    })
}

fn declared(record: &VersionRecord) -> BTreeSet<String> {
    let options = FunctionOptions::read(record.options.clone());
    options.durable_objects.iter().cloned().collect()
}

#[cfg(test)]
mod tests {
    use orama_proto::function::{FunctionSpec, FunctionStatus, FunctionVersion};
    use orama_proto::{ContentId, FunctionName, Namespace, Timestamp};

    use super::*;

    /// A namespace with one function, whose versions declare these classes.
    fn history(versions: &[&[&str]]) -> Vec<FunctionRecord> {
        let records = (1..).zip(versions).map(|(version, classes)| VersionRecord {
            version: FunctionVersion {
                function_id: "id".into(),
                namespace: Namespace::parse("shop").unwrap(),
                name: FunctionName::parse("app").unwrap(),
                version,
                wasm_cid: ContentId::of(b"wasm"),
                wasm_bytes: 4,
                spec: FunctionSpec::default(),
                status: FunctionStatus::Active,
                created_at: Timestamp(1),
                updated_at: Timestamp(1),
                created_by: String::new(),
                rolled_back_from: None,
            },
            options: serde_json::json!({"durable_objects": classes}).to_string(),
        });
        vec![FunctionRecord {
            next_version: versions.len() as u64 + 1,
            versions: records.collect(),
        }]
    }

    #[test]
    fn only_a_deploy_with_other_classes_is_a_change() {
        let before = history(&[&["Old"], &["A", "B"]]);
        let is_changed_by = |deploys: &[&[&str]]| {
            let mut versions: Vec<&[&str]> = vec![&["Old"], &["A", "B"]];
            versions.extend_from_slice(deploys);
            have_changed(&before, &history(&versions))
        };
        assert!(!is_changed_by(&[]));
        assert!(!is_changed_by(&[&["B", "A"]]));
        assert!(is_changed_by(&[&["A", "B", "Added"]]));
        assert!(is_changed_by(&[&["A", "Renamed"]]));
        assert!(is_changed_by(&[&["A"]]));
        // Deleted and created again, so it is another class.
        assert!(is_changed_by(&[&["A"], &["A", "B"]]));
    }

    #[test]
    fn a_new_function_is_a_change_only_with_classes() {
        assert!(have_changed(&[], &history(&[&["A"]])));
        assert!(!have_changed(&[], &history(&[&[]])));
        // Deleting a function keeps its classes.
        assert!(!have_changed(&history(&[&["A"]]), &[]));
    }
}
