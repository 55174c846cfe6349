//! Compares the files with the database's records, and decides which of them are pending. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::contents::DigestMatch;
use super::database::RecordChanges;
use super::files::{Migration, Role};
use super::names::{self, Direction, Siblings};
use super::other_tools::OtherRecords;
use crate::error::{CliError, Result};

/// Recorded in place of a digest if a file cannot be parsed, and once it has been reported that an undo file ran.
const NO_DIGEST: &str = "-";
const RECOVERY: &str = "If that dropped tables or rows, `orama db history` and `orama db restore` (point-in-time \
    recovery) may bring them back. Otherwise repeat the changes in a new migration";
pub(super) const MARK_ADVICE: &str =
    "`orama db migrate --mark-applied FILE…` records files that the database already has";

#[derive(Default)]
pub(super) struct Plan {
    pub(super) pending: Vec<Migration>,
    /// The number of migrations that were already applied.
    pub(super) before: usize,
    /// Whether any file counts as applied.
    pub(super) has_record: bool,
    /// The names of the files and of the records. Any other record is from a concurrent run.
    pub(super) known_names: BTreeSet<String>,
    pub(super) changes: RecordChanges,
    pub(super) warnings: Vec<String>,
    /// Why the pending files must not run.
    pub(super) objection: Option<String>,
}

impl Plan {
    /// `applied` is the database's own record.
    pub(super) fn new(
        files: Vec<Migration>,
        applied: &BTreeMap<String, String>,
        others: OtherRecords,
    ) -> Result<Self> {
        let mut plan = Self {
            before: applied.len(),
            ..Self::default()
        };
        let Renames {
            old_names,
            objection,
        } = Renames::find(&files, applied);
        plan.objection = objection;
        if let Some(problem) = others.problem.filter(|_| applied.is_empty()) {
            plan.objection = Some(format!(
                "{problem}, so it is unknown which migrations have run. {MARK_ADVICE}; if it has none, mark an empty one"
            ));
        }
        plan.known_names
            .extend(files.iter().map(|it| it.name.clone()));
        plan.known_names.extend(applied.keys().cloned());
        let has_own_record =
            !old_names.is_empty() || files.iter().any(|it| applied.contains_key(&it.name));
        let recorded_names = Siblings::new(applied.keys().map(String::as_str));
        for file in files {
            let old_name = old_names.get(&file.name);
            if let Some(recorded) = applied.get(old_name.unwrap_or(&file.name)) {
                plan.check_recorded(&file, recorded)?;
                plan.check_order(&file);
                plan.changes
                    .renamed
                    .extend(old_name.map(|old| (old.clone(), file.name.clone())));
                plan.has_record = true;
                continue;
            }
            if others.listed.contains(&file.name)
                || others.by_version.contains(&file.name) && !has_own_record
            {
                // With a digest of its own, the file is still known after an edit or a rename.
                if !matches!(file.role, Role::Ignored(_)) {
                    plan.record(&file);
                }
                plan.check_order(&file);
                plan.before += 1;
                plan.has_record = true;
                continue;
            }
            match file.role {
                Role::Undo => {}
                // The file that it undoes may have been deleted.
                _ if recorded_names.direction(&file.relative) == Direction::Undo => {}
                Role::Ignored(reason) => plan
                    .warnings
                    .push(format!("{} is not applied, {reason}", file.relative)),
                Role::Migration | Role::Rejected(_) => {
                    if let Some(table) = others.suspected.get(&file.name) {
                        plan.objection.get_or_insert(format!(
                            "the table {table} may count {} as applied, but orama_migrations does not. {MARK_ADVICE}. \
                             To run it, give it a higher version, or drop that table",
                            file.name
                        ));
                    }
                    plan.pending.push(file);
                }
            }
        }
        Ok(plan)
    }

    /// Notes a pending file that sorts before this applied one, if their tool would not run it any more.
    fn check_order(&mut self, applied: &Migration) {
        let mut pending = self.pending.iter();
        if applied.role == Role::Migration
            && applied.rules.keeps_order
            && let Some(older) = pending.find(|it| it.role == Role::Migration)
        {
            self.objection.get_or_insert(format!(
                "{} is pending, but the later {} is applied, so it would run out of order. To run it, \
                 give it a higher version. {MARK_ADVICE}",
                older.name, applied.name
            ));
        }
    }

    /// Records a file without running it.
    pub(super) fn record(&mut self, file: &Migration) {
        let digest = file.contents.digest.as_deref().filter(|_| file.is_sql());
        self.changes
            .digests
            .insert(file.name.clone(), digest.unwrap_or(NO_DIGEST).to_owned());
    }

    fn check_recorded(&mut self, file: &Migration, recorded: &str) -> Result<()> {
        let name = &file.name;
        if recorded == NO_DIGEST {
            return Ok(());
        }
        if file.role == Role::Undo {
            self.warnings.push(format!(
                "{name} undoes a migration, but an earlier release applied it. {RECOVERY}"
            ));
            self.changes
                .digests
                .insert(name.clone(), NO_DIGEST.to_owned());
            return Ok(());
        }
        match file.contents.compare(recorded) {
            Some(DigestMatch::Same) => {}
            Some(DigestMatch::Partly) => self.warnings.push(format!(
                "{name} is recorded as applied, but a comment hid some or all of its statements (CR line ends, or /* \
                 without an end): put the statements that did not run in a new migration"
            )),
            Some(DigestMatch::WithDownPart) => {
                self.warnings.push(format!("an earlier release applied {name} together with its down part. {RECOVERY}"));
                self.record(file);
            }
            None => {
                // A file that cannot be parsed has no digest, and its own error says more.
                if file.contents.digest.is_none() {
                    file.contents.script()?;
                }
                return Err(CliError::Failed(format!(
                    "{name} has changed since it was applied: put the change in a new migration; nothing was changed"
                )));
            }
        }
        Ok(())
    }
}

/// The unrecorded files that the database has under a name that has vanished.
#[derive(Default)]
struct Renames {
    /// The recorded names by new name.
    old_names: BTreeMap<String, String>,
    objection: Option<String>,
}

impl Renames {
    fn find(files: &[Migration], applied: &BTreeMap<String, String>) -> Self {
        let present = BTreeSet::from_iter(files.iter().map(|it| &it.name));
        let mut vanished = BTreeMap::from_iter(
            applied
                .iter()
                .filter(|(name, _)| !present.contains(name))
                .map(|(name, digest)| (names::unpadded(name), (name, digest))),
        );
        let mut renames = Self::default();
        let mut unrecorded = Vec::new();
        for file in files
            .iter()
            .filter(|it| !applied.contains_key(&it.name) && it.role != Role::Undo)
        {
            // A file whose number was only padded is the same, even if it was edited or equals another.
            match vanished.remove(names::unpadded(&file.name)) {
                Some((old_name, _)) => drop(
                    renames
                        .old_names
                        .insert(file.name.clone(), old_name.clone()),
                ),
                None => unrecorded.push(file),
            }
        }
        let mut by_digest = BTreeMap::<_, Vec<_>>::new();
        for (name, digest) in vanished.into_values() {
            by_digest.entry(digest).or_default().push(name);
        }
        let mut taken = BTreeSet::new();
        for file in unrecorded {
            let Some(candidates) = file
                .contents
                .known_digests
                .iter()
                .find_map(|(digest, _)| by_digest.get(digest))
            else {
                continue;
            };
            // All files without statements are equal, and it does no harm to apply one again.
            if file
                .contents
                .script()
                .is_ok_and(|script| script.steps.is_empty())
            {
                continue;
            }
            match candidates[..] {
                [old_name] if taken.insert(old_name) => drop(
                    renames
                        .old_names
                        .insert(file.name.clone(), old_name.clone()),
                ),
                _ => {
                    renames.objection.get_or_insert(format!(
                        "{} has the statements of {}, which was applied and is gone, but so does another file. \
                         {MARK_ADVICE}; to run it, restore the old name first",
                        file.name, candidates[0]
                    ));
                }
            }
        }
        renames
    }
}
