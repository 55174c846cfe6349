//! A snapshot as one stream of bytes, for another replica: manifest and files.
//!
//! ```text
//! "ORAMASQL" version  registers_applied  n registers: len key, len value
//! n databases: len (id, manifest entry), then the file's bytes          xxh3-128 of all before
//! ```
//!
//! Numbers are big-endian. Lengths are checked before anything is allocated or written, and the receiver chooses the
//! file names.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};

use orama_proto::record;
use orama_proto::sql::DatabaseId;
use xxhash_rust::xxh3::Xxh3;

use super::backups::{Backups, verify};
use super::files::CHUNK;
use super::group_db::Saved;
use super::manifest::{Entry, Manifest, Pair, Pairs};
use super::{Databases, layout};
use crate::disk;
use crate::disk::{remove_file, sync_dir};

const MAGIC: &[u8; 8] = b"ORAMASQL";
const VERSION: u8 = 1;
/// The maximum number of registers, and of databases.
const COUNT_MAX: u32 = 100_000;
/// The maximum size of a register's key or value. The longest value is the list of tombstones.
const TEXT_MAX: u32 = 1 << 20;
/// Bytes of all registers together.
const TEXTS_MAX: usize = 256 << 20;
/// The longest description of a database, in bytes.
const RECORD_MAX: u32 = 8 << 10;

fn invalid(description: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        ErrorKind::InvalidData,
        format!("the snapshot's body: {description}"),
    )
}

/// A writer that computes the checksum of what passes through it.
struct HashingWriter<'a> {
    to: &'a mut dyn Write,
    sum: Xxh3,
}

impl HashingWriter<'_> {
    fn bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.sum.update(bytes);
        self.to.write_all(bytes)
    }
    fn text(&mut self, bytes: &[u8], max: u32) -> io::Result<()> {
        let length = u32::try_from(bytes.len())
            .ok()
            .filter(|n| *n <= max)
            .ok_or_else(|| invalid("a text is too long"))?;
        self.bytes(&length.to_be_bytes())?;
        self.bytes(bytes)
    }
    fn count(&mut self, count: usize) -> io::Result<()> {
        let count = u32::try_from(count)
            .ok()
            .filter(|n| *n <= COUNT_MAX)
            .ok_or_else(|| invalid("it has too many items"))?;
        self.bytes(&count.to_be_bytes())
    }
}

/// A reader that computes the checksum of what passes through it.
struct HashingReader<'a> {
    from: &'a mut dyn Read,
    sum: Xxh3,
}

impl HashingReader<'_> {
    fn exact<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.from.read_exact(&mut bytes)?;
        self.sum.update(&bytes);
        Ok(bytes)
    }
    fn number(&mut self, description: &str, max: u32) -> io::Result<u32> {
        match u32::from_be_bytes(self.exact()?) {
            n if n <= max => Ok(n),
            n => Err(invalid(format_args!("{description}: {n}, at most {max}"))),
        }
    }
    fn text(&mut self, description: &str, max: u32) -> io::Result<Vec<u8>> {
        let length = self.number(description, max)?;
        let mut bytes = vec![0; length as usize];
        self.from.read_exact(&mut bytes)?;
        self.sum.update(&bytes);
        Ok(bytes)
    }
    /// Copies this many bytes to a file, and returns their checksum.
    fn copy(&mut self, bytes: u64, to: &mut dyn Write) -> io::Result<u128> {
        let mut left = bytes;
        let mut sum = Xxh3::new();
        let mut chunk = vec![0; CHUNK];
        while left > 0 {
            let length = usize::try_from(left).unwrap_or(CHUNK).min(CHUNK);
            let part = &mut chunk[..length];
            self.from.read_exact(part)?;
            self.sum.update(part);
            sum.update(part);
            to.write_all(part)?;
            left -= length as u64;
        }
        Ok(sum.digest128())
    }
}

impl Databases {
    /// Streams a manifest and its backups to another replica, and verifies their checksums.
    pub fn write_body(&self, manifest: &[Pair], to: &mut dyn Write) -> io::Result<()> {
        let manifest = Manifest::read(manifest)?;
        let mut out = HashingWriter {
            to,
            sum: Xxh3::new(),
        };
        out.bytes(MAGIC)?;
        out.bytes(&[VERSION])?;
        out.bytes(&manifest.registers_applied.to_be_bytes())?;
        out.count(manifest.registers.len())?;
        for (key, value) in &manifest.registers {
            out.text(key.as_bytes(), TEXT_MAX)?;
            out.text(value.as_bytes(), TEXT_MAX)?;
        }
        out.count(manifest.databases.len())?;
        for (id, entry) in &manifest.databases {
            out.text(&entry_record(id, entry)?, RECORD_MAX)?;
            if let Entry::Saved(saved) = entry {
                let path = self.backup_path(id, saved);
                verify(&path, saved, || send(&path, saved.bytes, &mut out))
                    .inspect_err(|error| self.forget_damaged_backup(id, saved, error))?;
            }
        }
        let sum = out.sum.digest128();
        to.write_all(&sum.to_be_bytes())
    }

    /// How many bytes [`Self::write_body`] will write; 0 when the manifest cannot be read.
    pub fn body_bytes(&self, manifest: &[Pair]) -> u64 {
        let Ok(manifest) = Manifest::read(manifest) else {
            return 0;
        };
        let registers: usize = manifest
            .registers
            .iter()
            .map(|(k, v)| 8 + k.len() + v.len())
            .sum();
        let databases = manifest.databases.iter().map(|(id, entry)| {
            let entry_record = entry_record(id, entry).map_or(0, |s| s.len() as u64);
            4 + entry_record
        });
        let files: u64 = manifest.saved().map(|(_, saved)| saved.bytes).sum();
        let head = MAGIC.len() + 1 + 8 + 4 + 4 + 16;
        (head + registers) as u64 + databases.sum::<u64>() + files
    }

    /// Unpacks a snapshot stream into backups and returns its manifest. The live files are unchanged.
    pub fn unpack(&self, body: &mut dyn Read) -> io::Result<Pairs> {
        let mut backups = self.backups.lock();
        self.check_open().map_err(super::io_error)?;
        let mut body = HashingReader {
            from: body,
            sum: Xxh3::new(),
        };
        let mut manifest = Manifest::default();
        let read = self
            .read_body(&mut backups, &mut body, &mut manifest)
            .and_then(|()| sync_dir(&layout::backups(&self.dir)));
        if let Err(error) = read {
            for (id, saved) in manifest.saved() {
                // The next `keep` deletes leftovers.
                let _ = remove_file(&self.backup_path(id, saved));
            }
            return Err(error);
        }
        let names = manifest
            .saved()
            .map(|(id, saved)| layout::backup_name(id, saved));
        backups.unpacked = names.collect();
        manifest.pairs()
    }

    fn read_body(
        &self,
        backups: &mut Backups,
        body: &mut HashingReader<'_>,
        manifest: &mut Manifest,
    ) -> io::Result<()> {
        if body.exact::<8>()? != *MAGIC {
            return Err(invalid("it does not start with the snapshot signature"));
        }
        let [version] = body.exact()?;
        if version != VERSION {
            return Err(invalid(format_args!(
                "it has version {version}, expected {VERSION}"
            )));
        }
        manifest.registers_applied = u64::from_be_bytes(body.exact()?);
        let mut register_bytes = 0;
        for _ in 0..body.number("registers", COUNT_MAX)? {
            let key = body.text("bytes of a register's key", TEXT_MAX)?;
            let value = body.text("bytes of a register", TEXT_MAX)?;
            register_bytes += key.len() + value.len();
            if register_bytes > TEXTS_MAX {
                return Err(invalid("the registers are too long"));
            }
            let text = |bytes| String::from_utf8(bytes).map_err(invalid);
            manifest.registers.insert(text(key)?, text(value)?);
        }
        for _ in 0..body.number("databases", COUNT_MAX)? {
            let entry_record = body.text("bytes of a database's record", RECORD_MAX)?;
            let (id, mut entry): (DatabaseId, Entry) =
                record::decode(VERSION, &entry_record).map_err(invalid)?;
            if manifest.databases.contains_key(&id) {
                return Err(invalid(format_args!("{id} occurs twice")));
            }
            if let Entry::Saved(saved) = &mut entry {
                saved.serial = backups.serial();
            }
            // List the file before writing it, so that an error deletes it.
            manifest.databases.insert(id.clone(), entry.clone());
            if let Entry::Saved(saved) = entry {
                self.receive(&id, &saved, body)?;
            }
        }
        let sum = body.sum.digest128();
        if u128::from_be_bytes(body.exact()?) != sum {
            return Err(invalid("its checksum does not match"));
        }
        match body.from.read(&mut [0])? {
            0 => Ok(()),
            _ => Err(invalid("unexpected data after its end")),
        }
    }

    fn receive(
        &self,
        id: &DatabaseId,
        saved: &Saved,
        body: &mut HashingReader<'_>,
    ) -> io::Result<()> {
        let path = self.backup_path(id, saved);
        let _reservation = disk::reserve(&self.dir, saved.bytes, disk::BULK_RESERVED_BYTES)?;
        remove_file(&path)?;
        let mut file = File::create_new(&path)?;
        let sum = body.copy(saved.bytes, &mut file)?;
        if sum != saved.sum {
            return Err(invalid(format_args!("the copy of {id} arrived damaged")));
        }
        file.sync_all()
    }
}

fn entry_record(id: &DatabaseId, entry: &Entry) -> io::Result<Vec<u8>> {
    // Send serial 0: serial numbers are local to a node, and would make the encoded length vary.
    let mut entry = entry.clone();
    if let Entry::Saved(saved) = &mut entry {
        saved.serial = 0;
    }
    record::encode(VERSION, &(id, entry)).map_err(invalid)
}

/// Sends at most the announced number of bytes of a file.
fn send(
    path: &std::path::Path,
    announced: u64,
    out: &mut HashingWriter<'_>,
) -> io::Result<(u64, u128)> {
    let mut file = File::open(path)?.take(announced.saturating_add(1));
    let mut bytes = 0;
    let mut sum = Xxh3::new();
    let mut chunk = vec![0; CHUNK];
    loop {
        let n = file.read(&mut chunk)?;
        bytes += n as u64;
        if n == 0 || bytes > announced {
            return Ok((bytes, sum.digest128()));
        }
        sum.update(&chunk[..n]);
        out.bytes(&chunk[..n])?;
    }
}
