//! Writes an archive, one file after another.

use std::io::{self, BufWriter, Seek, Write};

use super::{DATABASE_FILE, KEYS_FILE, KeyLine, MANIFEST_FILE, Manifest, PAGE_BYTES};
use crate::Timestamp;

pub struct ArchiveWriter<W: Write>(tar::Builder<W>);

impl<W: Write + Seek> ArchiveWriter<W> {
    pub fn begin(to: W, manifest: &Manifest) -> io::Result<Self> {
        let mut writer = Self(tar::Builder::new(to));
        writer.file(MANIFEST_FILE, |file| {
            serde_json::to_writer_pretty(&mut *file, manifest)?;
            file.write_all(b"\n")
        })?;
        Ok(writer)
    }

    fn file(
        &mut self,
        name: &str,
        fill: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(Timestamp::now().0 / 1_000_000);
        let mut file = BufWriter::new(self.0.append_writer(&mut header, name)?);
        fill(&mut file)?;
        file.into_inner()
            .map_err(io::IntoInnerError::into_error)?
            .finish()
    }

    /// Writes `count` pages. `stored` has those that are not zeros, in order.
    pub fn database(
        &mut self,
        count: u32,
        mut stored: impl Iterator<Item = io::Result<(u32, Vec<u8>)>>,
    ) -> io::Result<()> {
        self.file(DATABASE_FILE, |file| {
            let mut next = stored.next().transpose()?;
            for number in 0..count {
                match next.take_if(|it| it.0 == number) {
                    Some((_, page)) => {
                        file.write_all(&page)?;
                        next = stored.next().transpose()?;
                    }
                    None => file.write_all(&[0; PAGE_BYTES])?,
                }
            }
            Ok(())
        })
    }

    /// Writes the keys, and ends the archive. Consecutive `parts` with the same key are one value.
    pub fn finish(
        mut self,
        mut parts: impl Iterator<Item = io::Result<(Vec<u8>, Vec<u8>)>>,
    ) -> io::Result<W> {
        self.file(KEYS_FILE, |file| {
            let mut next = parts.next().transpose()?;
            while let Some((key, mut value)) = next {
                next = parts.next().transpose()?;
                while let Some((_, part)) = next.take_if(|it| it.0 == key) {
                    value.extend(part);
                    next = parts.next().transpose()?;
                }
                serde_json::to_writer(&mut *file, &KeyLine::new(&key, &value))?;
                file.write_all(b"\n")?;
            }
            Ok(())
        })?;
        self.0.into_inner()
    }
}
