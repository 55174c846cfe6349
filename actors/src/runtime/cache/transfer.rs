//! Reads compiled files for another node, and stores those that a member sends.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;

use xxhash_rust::xxh3::Xxh3;

use super::{CHECK, CODE, Cache, Check, CodeName, Mismatch, SCRIPT, TEMPORARY, open, verify};

/// A file that is arriving. It is deleted unless it is installed.
pub(crate) struct Download {
    path: PathBuf,
    file: File,
    hash: Xxh3,
}

impl Download {
    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hash.update(bytes);
        self.file.write_all(bytes)
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        // An error is ignored, since the next start deletes the file.
        let _ = fs::remove_file(&self.path);
    }
}

impl Cache {
    /// The record of a file, which is verified first. A script's state is not shared, since it is cheap to create.
    pub(crate) fn offer(&self, name: &CodeName) -> io::Result<Option<Check>> {
        let files = open(&self.path(name, CHECK))?.zip(open(&self.path(name, CODE))?);
        let Some((check, mut code)) = files.filter(|_| !self.path(name, SCRIPT).exists()) else {
            return Ok(None);
        };
        match verify(check, &mut code) {
            Ok(check) => Ok(Some(check)),
            Err(Mismatch::Damaged(why)) => Err(io::Error::new(io::ErrorKind::InvalidData, why)),
            Err(Mismatch::Io(error)) => Err(error),
        }
    }

    pub(crate) fn read_chunk(
        &self,
        name: &CodeName,
        offset: u64,
        max_bytes: usize,
    ) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.path(name, CODE))?;
        file.seek(SeekFrom::Start(offset))?;
        let mut chunk = Vec::with_capacity(max_bytes);
        file.take(max_bytes as u64).read_to_end(&mut chunk)?;
        Ok(chunk)
    }

    pub(crate) fn begin_download(&self, length: u64) -> io::Result<Download> {
        self.check_space(length)?;
        let path = self
            .dir
            .join(format!("{}.{TEMPORARY}", uuid::Uuid::new_v4()));
        Ok(Download {
            file: File::create_new(&path)?,
            hash: Xxh3::new(),
            path,
        })
    }

    /// Like [`Self::store`], if the download matches the sender's record.
    pub(crate) fn install(
        &self,
        name: &CodeName,
        download: &Download,
        check: &Check,
    ) -> io::Result<()> {
        if download.hash.digest128().to_le_bytes() != check.xxh3 {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "its checksum is wrong",
            ));
        }
        download.file.sync_all()?;
        fs::rename(&download.path, self.path(name, CODE))?;
        self.store_check(name, check)
    }
}
