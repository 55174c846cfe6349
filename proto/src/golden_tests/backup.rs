//! Records of backups, which are read for years.

use super::commands::{version_7, wrapped};
use super::{check_record, namespace};
use crate::backup::{
    BACKUP_VERSION, ChunkId, FunctionRecord, Manifest, NamespaceBackup, NamespaceRecord,
    StoredFile, VersionRecord,
};
use crate::command::ApiKeyRecord;
use crate::function::FunctionStatus;
use crate::golden::Golden;
use crate::sealed::SealedValue;
use crate::trigger::{TriggerRecord, TriggerSource};
use crate::{SecretName, Timestamp};

#[test]
fn golden_records_of_backups() {
    let mut golden = Golden::open("backup");
    let name = SecretName::parse("KEY").unwrap();
    let sealed = SealedValue {
        version: 5,
        nonce: vec![6; 12],
        ciphertext: vec![7; 4],
    };
    let record = NamespaceRecord {
        name: namespace(),
        created_at: Timestamp(4),
        data_key: wrapped("b1"),
        key_issuer: [9; 32],
        functions: vec![FunctionRecord {
            next_version: 9,
            versions: vec![VersionRecord {
                version: version_7(FunctionStatus::Active),
                options: r#"{"raw_http_response":true}"#.into(),
            }],
        }],
        secrets: vec![(name.clone(), sealed.clone())],
        settings: vec![(name, sealed)],
        triggers: vec![TriggerRecord {
            id: "t-1".into(),
            namespace: namespace(),
            function: super::function(),
            source: TriggerSource::Topic("calls:*".into()),
            created_at: Timestamp(4),
        }],
        api_keys: vec![ApiKeyRecord {
            id: "id".into(),
            namespace: namespace(),
            hash: [3; 32],
            label: "for people".into(),
            created_at: Timestamp(4),
        }],
    };
    let backup = NamespaceBackup {
        record: record.clone(),
        database: vec![ChunkId([1; 32])],
        database_bytes: 300,
        files: vec![ChunkId([2; 32])],
    };
    let manifest = Manifest {
        begun_at: Timestamp(5),
        ended_at: Timestamp(6),
        release: "0.2.5".into(),
        cluster_keys: Some(wrapped("b1")),
        namespaces: vec![(namespace(), vec![ChunkId([3; 32])])],
        platform_database: Vec::new(),
    };
    let files = vec![StoredFile {
        cid: "bafk".into(),
        name: "a.txt".into(),
        bytes: 300,
        pinned: true,
    }];
    check_record(&mut golden, "cluster-keys", BACKUP_VERSION, &wrapped("b1"));
    check_record(&mut golden, "namespace-record", BACKUP_VERSION, &record);
    check_record(&mut golden, "namespace", BACKUP_VERSION, &backup);
    let with_platform = Manifest {
        platform_database: vec![ChunkId([4; 32])],
        ..manifest.clone()
    };
    golden.holds("manifest-3", &with_platform.encode().unwrap(), |bytes| {
        Manifest::decode(bytes).unwrap().encode().unwrap()
    });
    for (sample, manifest) in [("manifest", manifest), ("manifest-2", with_platform)] {
        let stored = golden.stored(sample, Vec::new);
        assert_eq!(Manifest::decode(&stored).unwrap(), manifest, "{sample}");
    }
    check_record(&mut golden, "files", BACKUP_VERSION, &files);
}
