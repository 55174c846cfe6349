//! Reads the backups of a location. One that is unreadable does not hide the others.

use std::collections::HashMap;

use orama_proto::backup::{ChunkId, Manifest};
use orama_proto::{Namespace, Timestamp};

use super::details::{CopyDetails, Details};
use super::store::Store;
use super::{PLATFORM_DATABASE, contains};
use crate::error::{CliError, Result};
use crate::output::short_time;

#[derive(Clone)]
pub struct Backup {
    pub name: String,
    pub manifest: Manifest,
    pub details: Details,
    /// Why the details are unknown, if their file is damaged.
    pub details_damage: Option<String>,
}

impl Backup {
    pub fn load(store: &Store, name: &str) -> Result<Self> {
        let manifest = store.manifest(name)?;
        let (details, details_damage) = match store.details(name, &manifest) {
            Ok(details) => (details, None),
            Err(CliError::Damaged(damage)) => (Details::default(), Some(damage)),
            Err(error) => return Err(error),
        };
        Ok(Self {
            name: name.to_owned(),
            manifest,
            details,
            details_damage,
        })
    }

    /// Whether it is a backup of the whole cluster.
    pub fn is_full(&self) -> bool {
        self.manifest.cluster_keys.is_some()
    }

    pub fn contains(&self, namespace: &str) -> bool {
        contains(&self.manifest, namespace)
    }

    /// The chunks of a namespace's record.
    pub fn chunks_of(&self, namespace: &Namespace) -> Option<&[ChunkId]> {
        let mut namespaces = self.manifest.namespaces.iter();
        let (_, chunks) = namespaces.find(|(name, _)| name == namespace)?;
        Some(chunks)
    }

    pub fn copy_of(&self, namespace: &Namespace) -> CopyDetails {
        let known = self.details.copies.get(namespace).cloned();
        known.unwrap_or_else(|| CopyDetails::new(self.manifest.begun_at))
    }

    /// Drops everything but one namespace.
    pub fn narrow_to(&mut self, only: &str) {
        let manifest = &mut self.manifest;
        manifest.platform_database.clear();
        manifest
            .namespaces
            .retain(|(name, _)| name.as_str() == only);
        self.details.left_out.retain(|name| name.as_str() == only);
        self.details.platform_failed = false;
        // It may be about another namespace, and reading this one finds what that lacks.
        self.details.lacked_chunks = false;
    }

    /// A phrase for each part that is missing, or older than the backup.
    pub fn outdated_parts(&self) -> Vec<String> {
        let left_out = self.details.left_out.iter();
        let mut parts = Vec::from_iter(left_out.map(|name| format!("{name} was not backed up")));
        for (name, _) in &self.manifest.namespaces {
            let copied_at = self.copy_of(name).copied_at;
            if copied_at != self.manifest.begun_at {
                let time = short_time(copied_at);
                parts.push(format!("{name} is an older copy, from {time}"));
            }
        }
        if self.details.platform_failed {
            parts.push(format!("{PLATFORM_DATABASE} is an older copy, or missing"));
        }
        if self.details.lacked_chunks {
            parts.push("pieces were missing when it ended".to_owned());
        }
        for member in &self.details.diverged {
            parts.push(format!(
                "the changes of {member}, which had diverged from the cluster, are missing"
            ));
        }
        parts
    }

    /// A phrase for each module and file that the cluster could not read.
    pub fn lost_items(&self) -> Vec<String> {
        let of_namespace = |(name, _): &(Namespace, _)| {
            let lost = self.copy_of(name).lost.into_values();
            Vec::from_iter(lost.map(|item| format!("{name} lacks {item}")))
        };
        let namespaces = self.manifest.namespaces.iter();
        namespaces.flat_map(of_namespace).collect()
    }
}

pub struct Catalog {
    /// The names of all backups, readable or not. Oldest first, like the other lists.
    pub names: Vec<String>,
    pub backups: Vec<Backup>,
    pub unreadable: Vec<(String, CliError)>,
}

impl Catalog {
    pub fn load(store: &Store) -> Result<Self> {
        let names = store.backups()?;
        let mut backups = Vec::new();
        let mut unreadable = Vec::new();
        for name in &names {
            match Backup::load(store, name) {
                Ok(backup) => backups.push(backup),
                Err(error) => unreadable.push((name.clone(), error)),
            }
        }
        date_reused_copies(&mut backups);
        Ok(Self {
            names,
            backups,
            unreadable,
        })
    }

    /// Moves the backups that are dated after `now` to the front, because their age is unknown. Returns their number.
    pub fn demote_future(&mut self, now: Timestamp) -> usize {
        self.backups
            .sort_by_key(|backup| backup.manifest.begun_at <= now);
        self.backups
            .partition_point(|backup| backup.manifest.begun_at > now)
    }

    /// Takes out the backup with this name.
    pub fn take(&mut self, name: &str) -> Result<Backup> {
        if let Some(at) = self.backups.iter().position(|it| it.name == name) {
            return Ok(self.backups.remove(at));
        }
        match self.unreadable.iter().position(|(other, _)| other == name) {
            Some(at) => Err(self.unreadable.remove(at).1),
            None => Err(super::store::no_such_backup(name)),
        }
    }
}

/// Backups before release 0.3.4 have no details. But each copy has a newly wrapped key, so equal records are one copy.
fn date_reused_copies(backups: &mut [Backup]) {
    let mut first_seen = HashMap::new();
    for backup in backups {
        for (name, chunks) in &backup.manifest.namespaces {
            let first = first_seen
                .entry(chunks.clone())
                .or_insert_with(|| backup.copy_of(name));
            let copy = backup.details.copies.entry(name.clone());
            copy.or_insert_with(|| first.clone());
        }
    }
}
