//! The keys and values in which the metadata is stored.
//!
//! | key | value |
//! |---|---|
//! | `p` | [`WrappedKey`]: the platform's keys |
//! | `n` namespace | [`NamespaceValue`] |
//! | `b` | [`Timestamp`]: the latest creation time of a deleted namespace |
//! | `c` namespace 0 function | [`NameRecord`]: id and next version, kept when the function is deleted |
//! | `f` namespace 0 function 0 version (u64, big endian) | [`FunctionVersion`] |
//! | `k` namespace 0 key id | [`ApiKeyRecord`] |
//! | `i` namespace 0 key id | [`ApiKeyOrigin`] |
//! | `e` namespace | [`Revocations`], once the namespace has any |
//! | `u` name | [`OperatorRecord`] |
//! | `s` namespace 0 secret | [`SealedValue`] |
//! | `o` namespace 0 function 0 version | text: its [`FunctionOptions`], when it has any |
//! | `r` namespace 0 trigger id | [`TriggerRecord`] |
//! | `x` namespace 0 name | [`SealedValue`]: a setting that the platform keeps for the namespace |
//! | `l` | text: the default limits of namespaces |
//! | `t` | [`TopologyRecord`]: the cluster, its data groups, the epoch |
//! | `h` | [`AddedGroups`], once the cluster has gained data groups |
//! | `q` namespace | [`GroupId`]: the data group of a namespace that was created after that |
//! | `m` node (u64, big endian) | [`Member`] |
//! | `w` node (u64, big endian) | [`Member`]: a worker |
//! | `z` | a list of [`SilentWorker`], newest first |
//! | `g` group (u32, big endian) | [`Placement`] |
//! | `a` position (u64, big endian) | [`AuditRecord`] in the outbox |
//! | `d` | u64: the last position that was removed from the outbox |
//!
//! No name contains the byte 0, so no key is a prefix of another's range. Every
//! value is a record with a version byte. Keys that start with byte 0 are reserved for `orama_raft`.

use orama_proto::audit::AuditRecord;
use orama_proto::command::ApiKeyRecord;
use orama_proto::credentials::{ApiKeyOrigin, OperatorRecord, Revocations};
use orama_proto::function::{FunctionOptions, FunctionVersion};
use orama_proto::record;
use orama_proto::sealed::{SealedValue, WrappedKey};
use orama_proto::topology::{AddedGroups, ClusterId, Member, Placement};
use orama_proto::trigger::TriggerRecord;
use orama_proto::{FunctionName, GroupId, Namespace, NodeId, SecretName, Timestamp};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::silent_workers::SilentWorker;

/// Version of every value.
const VERSION: u8 = 1;

/// A namespace as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NamespaceValue {
    pub(super) data_key: WrappedKey,
    pub(super) created_at: Timestamp,
}

/// The id and version counter of a function name. The record outlives the function's deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NameRecord {
    pub(super) function_id: String,
    pub(super) next_version: u64,
}

/// The topology without members and placements, which are stored under keys of their own.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TopologyRecord {
    pub(super) cluster: Option<ClusterId>,
    pub(super) data_groups: u32,
    pub(super) first_voters: u32,
    pub(super) epoch: u64,
}

/// A decoded pair.
#[derive(Debug)]
pub(super) enum Item {
    Platform(WrappedKey),
    Namespace(Namespace, NamespaceValue),
    NewestDeleted(Timestamp),
    DefaultLimits(String),
    Name(Namespace, FunctionName, NameRecord),
    Version(Box<FunctionVersion>),
    Key(ApiKeyRecord),
    Origin(Namespace, String, ApiKeyOrigin),
    Revocations(Namespace, Revocations),
    Operator(OperatorRecord),
    Secret(Namespace, SecretName, SealedValue),
    Options(Namespace, FunctionName, u64, FunctionOptions),
    Trigger(TriggerRecord),
    Setting(Namespace, SecretName, SealedValue),
    Topology(TopologyRecord),
    AddedGroups(AddedGroups),
    Group(Namespace, GroupId),
    Member(Member),
    Worker(Member),
    SilentWorkers(Vec<SilentWorker>),
    Placement(GroupId, Placement),
    AuditRecord(u64, Box<AuditRecord>),
    AuditDrained(u64),
}

pub(super) const PLATFORM: &[u8] = b"p";
pub(super) const TOPOLOGY: &[u8] = b"t";
pub(super) const DEFAULT_LIMITS: &[u8] = b"l";
pub(super) const ADDED_GROUPS: &[u8] = b"h";
pub(super) const NEWEST_DELETED: &[u8] = b"b";
pub(super) const SILENT_WORKERS: &[u8] = b"z";
pub(super) const AUDIT_DRAINED: &[u8] = b"d";

fn join(tag: u8, namespace: &Namespace, name: &str) -> Vec<u8> {
    let namespace = namespace.as_str().as_bytes();
    [&[tag][..], namespace, &[0][..], name.as_bytes()].concat()
}

pub(super) fn namespace(namespace: &Namespace) -> Vec<u8> {
    [b"n", namespace.as_str().as_bytes()].concat()
}

pub(super) fn group(namespace: &Namespace) -> Vec<u8> {
    [b"q", namespace.as_str().as_bytes()].concat()
}

pub(super) fn name(namespace: &Namespace, name: &FunctionName) -> Vec<u8> {
    join(b'c', namespace, name.as_str())
}

pub(super) fn version(namespace: &Namespace, name: &FunctionName, version: u64) -> Vec<u8> {
    numbered(b'f', namespace, name, version)
}

pub(super) fn options(namespace: &Namespace, name: &FunctionName, version: u64) -> Vec<u8> {
    numbered(b'o', namespace, name, version)
}

fn numbered(tag: u8, namespace: &Namespace, name: &FunctionName, version: u64) -> Vec<u8> {
    let mut key = join(tag, namespace, name.as_str());
    key.push(0);
    key.extend_from_slice(&version.to_be_bytes());
    key
}

pub(super) fn trigger(namespace: &Namespace, id: &str) -> Vec<u8> {
    join(b'r', namespace, id)
}

pub(super) fn setting(namespace: &Namespace, name: &SecretName) -> Vec<u8> {
    join(b'x', namespace, name.as_str())
}

pub(super) fn api_key(namespace: &Namespace, id: &str) -> Vec<u8> {
    join(b'k', namespace, id)
}

pub(super) fn origin(namespace: &Namespace, id: &str) -> Vec<u8> {
    join(b'i', namespace, id)
}

pub(super) fn revocations(namespace: &Namespace) -> Vec<u8> {
    [b"e", namespace.as_str().as_bytes()].concat()
}

pub(super) fn operator(name: &str) -> Vec<u8> {
    [b"u", name.as_bytes()].concat()
}

pub(super) fn secret(namespace: &Namespace, name: &SecretName) -> Vec<u8> {
    join(b's', namespace, name.as_str())
}

pub(super) fn member(node: NodeId) -> Vec<u8> {
    [b"m", node.0.to_be_bytes().as_slice()].concat()
}

pub(super) fn worker(node: NodeId) -> Vec<u8> {
    [b"w", node.0.to_be_bytes().as_slice()].concat()
}

pub(super) fn placement(group: GroupId) -> Vec<u8> {
    [b"g", group.0.to_be_bytes().as_slice()].concat()
}

pub(super) fn audit_record(position: u64) -> Vec<u8> {
    [b"a", position.to_be_bytes().as_slice()].concat()
}

/// Encodes a value for storage.
pub(super) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
    record::encode(VERSION, value).map_err(|e| e.to_string())
}

fn value<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    record::decode(VERSION, bytes).map_err(|e| e.to_string())
}

/// Parses and validates `namespace 0 name`.
fn split<T>(rest: &[u8], parse: impl Fn(&str) -> Option<T>) -> Option<(Namespace, T)> {
    let at = rest.iter().position(|b| *b == 0)?;
    let namespace = rest.get(..at)?;
    let name = rest.get(at + 1..)?;
    let namespace = Namespace::parse(std::str::from_utf8(namespace).ok()?).ok()?;
    Some((namespace, parse(std::str::from_utf8(name).ok()?)?))
}

/// Decodes a pair.
///
/// # Errors
/// The message names the key, never the value.
pub(super) fn decode(key: &[u8], bytes: &[u8]) -> Result<Item, String> {
    let key_text = || String::from_utf8_lossy(key).replace('\0', "/");
    let unknown_key = || format!("the key {:?} is not known", key_text());
    let bad_value = |e: String| format!("the value of {:?}: {e}", key_text());
    let check_key = |expected: Vec<u8>| {
        if expected == key {
            Ok(())
        } else {
            Err(bad_value("it belongs to another key".into()))
        }
    };
    let (tag, rest) = key.split_first().ok_or_else(unknown_key)?;
    match tag {
        b'p' if rest.is_empty() => value(bytes).map(Item::Platform).map_err(bad_value),
        b'n' | b'e' | b'q' => {
            let name = std::str::from_utf8(rest).map_err(|_| unknown_key())?;
            let name = Namespace::parse(name).map_err(|_| unknown_key())?;
            Ok(match tag {
                b'n' => Item::Namespace(name, value(bytes).map_err(bad_value)?),
                b'e' => Item::Revocations(name, value(bytes).map_err(bad_value)?),
                _ => Item::Group(name, value(bytes).map_err(bad_value)?),
            })
        }
        b'h' if rest.is_empty() => value(bytes).map(Item::AddedGroups).map_err(bad_value),
        b'b' if rest.is_empty() => value(bytes).map(Item::NewestDeleted).map_err(bad_value),
        b'z' if rest.is_empty() => value(bytes).map(Item::SilentWorkers).map_err(bad_value),
        b'l' if rest.is_empty() => value(bytes).map(Item::DefaultLimits).map_err(bad_value),
        b'c' => {
            let (namespace, name) =
                split(rest, |text| FunctionName::parse(text).ok()).ok_or_else(unknown_key)?;
            let record = value(bytes).map_err(bad_value)?;
            Ok(Item::Name(namespace, name, record))
        }
        b'f' => {
            let item: FunctionVersion = value(bytes).map_err(bad_value)?;
            check_key(version(&item.namespace, &item.name, item.version))?;
            Ok(Item::Version(Box::new(item)))
        }
        b'k' => {
            let item: ApiKeyRecord = value(bytes).map_err(bad_value)?;
            check_key(api_key(&item.namespace, &item.id))?;
            Ok(Item::Key(item))
        }
        b'i' => {
            let (namespace, id) =
                split(rest, |text| Some(text.to_owned())).ok_or_else(unknown_key)?;
            let origin = value(bytes).map_err(bad_value)?;
            Ok(Item::Origin(namespace, id, origin))
        }
        b'u' => {
            let item: OperatorRecord = value(bytes).map_err(bad_value)?;
            check_key(operator(&item.name))?;
            Ok(Item::Operator(item))
        }
        b's' => {
            let (namespace, name) =
                split(rest, |text| SecretName::parse(text).ok()).ok_or_else(unknown_key)?;
            let sealed = value(bytes).map_err(bad_value)?;
            Ok(Item::Secret(namespace, name, sealed))
        }
        b'o' => {
            let (name, number) = rest.split_last_chunk::<8>().ok_or_else(unknown_key)?;
            let name = name.strip_suffix(&[0]).ok_or_else(unknown_key)?;
            let (namespace, name) =
                split(name, |text| FunctionName::parse(text).ok()).ok_or_else(unknown_key)?;
            let options = FunctionOptions::read(value(bytes).map_err(bad_value)?);
            let number = u64::from_be_bytes(*number);
            Ok(Item::Options(namespace, name, number, options))
        }
        b'r' => {
            let item: TriggerRecord = value(bytes).map_err(bad_value)?;
            check_key(trigger(&item.namespace, &item.id))?;
            Ok(Item::Trigger(item))
        }
        b'x' => {
            let (namespace, name) =
                split(rest, |text| SecretName::parse(text).ok()).ok_or_else(unknown_key)?;
            let sealed = value(bytes).map_err(bad_value)?;
            Ok(Item::Setting(namespace, name, sealed))
        }
        b't' if rest.is_empty() => value(bytes).map(Item::Topology).map_err(bad_value),
        b'm' => {
            let item: Member = value(bytes).map_err(bad_value)?;
            check_key(member(item.id))?;
            Ok(Item::Member(item))
        }
        b'w' => {
            let item: Member = value(bytes).map_err(bad_value)?;
            check_key(worker(item.id))?;
            Ok(Item::Worker(item))
        }
        b'g' => {
            let group: [u8; 4] = rest.try_into().map_err(|_| unknown_key())?;
            let group = GroupId(u32::from_be_bytes(group));
            Ok(Item::Placement(group, value(bytes).map_err(bad_value)?))
        }
        b'a' => {
            let position = u64::from_be_bytes(rest.try_into().map_err(|_| unknown_key())?);
            let record = value(bytes).map_err(bad_value)?;
            Ok(Item::AuditRecord(position, record))
        }
        b'd' if rest.is_empty() => value(bytes).map(Item::AuditDrained).map_err(bad_value),
        _ => Err(unknown_key()),
    }
}
