//! The pairs that describe a snapshot: registers, and for each database the file that holds it.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use orama_proto::record;
use orama_proto::sql::DatabaseId;
use serde::{Deserialize, Serialize};

use super::Databases;
use super::group_db::Saved;

/// The version of the manifest's records.
const VERSION: u8 = 1;
/// The key of the header, and the key prefixes of registers and databases.
const HEAD: &[u8] = b"m";
const REGISTER: u8 = b'r';
const DATABASE: u8 = b'd';

pub(super) type Pair = (Vec<u8>, Vec<u8>);
pub(super) type Pairs = Vec<Pair>;

/// A database in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Entry {
    /// The database is in a backup.
    Saved(Saved),
    /// The database was fenced or being rebuilt, and was not saved. A replica that starts from this snapshot must get a
    /// copy elsewhere, with at least the entry `required`.
    Fenced { required: u64, why: String },
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Manifest {
    pub(super) registers_applied: u64,
    pub(super) registers: BTreeMap<String, String>,
    pub(super) databases: BTreeMap<DatabaseId, Entry>,
}

#[derive(Serialize, Deserialize)]
struct Head {
    registers_applied: u64,
    /// The numbers of registers and databases, so that a missing pair is noticed.
    registers: u64,
    databases: u64,
}

fn invalid(reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("the manifest: {reason}"))
}

impl Manifest {
    pub(super) fn pairs(&self) -> io::Result<Pairs> {
        let head = Head {
            registers_applied: self.registers_applied,
            registers: self.registers.len() as u64,
            databases: self.databases.len() as u64,
        };
        let head = record::encode(VERSION, &head).map_err(invalid)?;
        let mut pairs = vec![(HEAD.to_vec(), head)];
        for (key, value) in &self.registers {
            pairs.push((tagged(REGISTER, key.as_bytes()), value.clone().into_bytes()));
        }
        for (id, entry) in &self.databases {
            let id = record::encode(VERSION, id).map_err(invalid)?;
            let entry = record::encode(VERSION, entry).map_err(invalid)?;
            pairs.push((tagged(DATABASE, &id), entry));
        }
        Ok(pairs)
    }

    /// Parses a manifest. No pairs mean an empty group.
    pub(super) fn read(pairs: &[Pair]) -> io::Result<Self> {
        let mut manifest = Self::default();
        let mut head = None;
        for (key, value) in pairs {
            match key.split_first() {
                Some((&REGISTER, key)) => {
                    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).map_err(invalid);
                    manifest.registers.insert(text(key)?, text(value)?);
                }
                Some((&DATABASE, id)) => {
                    let id = record::decode(VERSION, id).map_err(invalid)?;
                    let entry = record::decode(VERSION, value).map_err(invalid)?;
                    manifest.databases.insert(id, entry);
                }
                _ if key == HEAD => {
                    head = Some(record::decode::<Head>(VERSION, value).map_err(invalid)?);
                }
                _ => return Err(invalid("unknown key")),
            }
        }
        let Some(head) = head else {
            return match pairs {
                [] => Ok(manifest),
                _ => Err(invalid("it has no header")),
            };
        };
        let complete = head.registers == manifest.registers.len() as u64
            && head.databases == manifest.databases.len() as u64;
        if !complete {
            return Err(invalid("pairs are missing"));
        }
        manifest.registers_applied = head.registers_applied;
        Ok(manifest)
    }

    /// The backups it names.
    pub(super) fn saved(&self) -> impl Iterator<Item = (&DatabaseId, &Saved)> {
        self.databases.iter().filter_map(|(id, entry)| match entry {
            Entry::Saved(saved) => Some((id, saved)),
            Entry::Fenced { .. } => None,
        })
    }
}

impl Databases {
    /// The value that a register has in a snapshot.
    pub fn saved_register<'a>(manifest: &'a [Pair], key: &str) -> Option<&'a str> {
        let key = tagged(REGISTER, key.as_bytes());
        let (_, value) = manifest.iter().find(|(it, _)| *it == key)?;
        str::from_utf8(value).ok()
    }
}

fn tagged(tag: u8, key: &[u8]) -> Vec<u8> {
    [&[tag][..], key].concat()
}
