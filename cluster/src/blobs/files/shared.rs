//! The parts that blobs share: the engine of scripts, and the pieces of static assets.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use orama_proto::ContentId;
use orama_sql::disk::{remove_file, sync_dir};

use super::{Files, is_damage, is_equal, list};
use crate::blobs::BLOB_MAX_BYTES;
use crate::blobs::layout::Header;
use crate::blobs::piece_table::PieceTable;

/// With more new parts, the file system is synced once. Thousands of fsyncs would outlast a deploy's timeout.
const SINGLE_SYNCS_MAX: usize = 200;

impl Files {
    /// Writes a split blob. Its parts are made durable first, because the blob's own file refers to them.
    pub(super) fn write_split(
        &self,
        path: &Path,
        own: &[u8],
        parts: BTreeMap<ContentId, &[u8]>,
    ) -> io::Result<()> {
        let puts = self.split_puts.read();
        puts.fetch_add(1, Ordering::Relaxed);
        let mut new_parts = Vec::new();
        for (id, bytes) in parts {
            let _guard = self.damaged_parts.lock();
            let set_aside = |problem: &str| self.set_aside(id, &self.shared_path(id), problem);
            if !is_equal(self.read_part(id), bytes, set_aside)? {
                new_parts.push((id, bytes, self.temp_path()));
            }
        }
        if let Err(error) = self.write_parts(&new_parts) {
            for (_, _, temp) in new_parts {
                // It may not exist yet, or not any more.
                let _ = fs::remove_file(temp);
            }
            return Err(error);
        }
        self.write(path, own)
    }

    /// A part gets its name only when it is durable, so a later put need not sync it again.
    fn write_parts(&self, parts: &[(ContentId, &[u8], PathBuf)]) -> io::Result<()> {
        // `syncfs` reports the write errors since its descriptor was opened.
        let file_system = File::open(self.temp_dir())?;
        let are_many = parts.len() > SINGLE_SYNCS_MAX;
        for (_, bytes, temp) in parts {
            let mut file = self.create_temp(temp, bytes.len() as u64)?;
            file.write_all(bytes)?;
            if !are_many {
                file.sync_all()?;
            }
        }
        if are_many {
            rustix::fs::syncfs(file_system)?;
        }
        for (id, _, temp) in parts {
            fs::rename(temp, self.shared_path(*id))?;
        }
        sync_dir(&self.shared_dir())
    }

    fn read_part(&self, id: ContentId) -> io::Result<Vec<u8>> {
        let file = File::open(self.shared_path(id))?;
        let length = file.metadata()?.len().min(BLOB_MAX_BYTES as u64 + 1);
        let mut bytes = Vec::with_capacity(length as usize);
        file.take(length).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Sets aside the damaged files of a blob. If only parts are damaged, its own file is kept, so that restoring a
    /// part repairs every blob that uses it.
    pub(super) fn set_aside_blob(
        &self,
        cid: ContentId,
        path: &Path,
        problem: &str,
    ) -> io::Result<()> {
        let parts = parts_of(cid, path).unwrap_or_default();
        if parts.is_empty() {
            return self.set_aside(cid, path, problem);
        }
        let mut are_parts_whole = true;
        for id in parts {
            let _guard = self.damaged_parts.lock();
            let shared = self.shared_path(id);
            match self.read_part(id).map(|bytes| ContentId::of(&bytes)) {
                Ok(found) if found == id => continue,
                Ok(found) => self.set_aside(id, &shared, &format!("hashes to {found}"))?,
                Err(e) if e.kind() == ErrorKind::NotFound => {}
                Err(e) if is_damage(&e) => self.set_aside(id, &shared, problem)?,
                Err(e) => return Err(e),
            }
            are_parts_whole = false;
        }
        // Another blob's put may have repaired a part meanwhile.
        if !are_parts_whole
            || self
                .read(cid, path)
                .is_ok_and(|bytes| ContentId::of(&bytes) == cid)
        {
            return Ok(());
        }
        self.set_aside(cid, path, problem)
    }

    /// Removes the parts that no blob refers to.
    pub(super) fn sweep_shared(&self) -> io::Result<()> {
        let puts_before = self.split_puts.write().load(Ordering::Relaxed);
        let mut unused =
            HashSet::from_iter(list(&self.shared_dir())?.into_iter().map(|(id, _)| id));
        self.keep_only_unused(&mut unused)?;
        let puts = self.split_puts.write();
        // A blob that was stored during the scan may need one of them. An erasure cannot wait for the next sweep.
        if puts.load(Ordering::Relaxed) != puts_before {
            self.keep_only_unused(&mut unused)?;
        }
        unused
            .into_iter()
            .try_for_each(|id| remove_file(&self.shared_path(id)))
    }

    fn keep_only_unused(&self, parts: &mut HashSet<ContentId>) -> io::Result<()> {
        for (cid, path) in self.list_blobs()? {
            if parts.is_empty() {
                break;
            }
            let used = match parts_of(cid, &path) {
                // Only a put of the whole blob can repair it.
                Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) => {
                    continue;
                }
                used => used?,
            };
            for id in used {
                parts.remove(&id);
            }
        }
        Ok(())
    }
}

/// The shared parts that a blob's file refers to.
fn parts_of(cid: ContentId, path: &Path) -> io::Result<Vec<ContentId>> {
    if let Some(table) = PieceTable::open(cid, path)? {
        return Ok(table.pieces()?.into_iter().map(|(id, _)| id).collect());
    }
    let header = Header::read(cid, &File::open(path)?)?;
    Ok(Vec::from_iter(header.map(|header| header.shared_id)))
}
