//! Reads an archive as a stream. Of the database it checks only the header, because only the sandbox may parse it.

use std::io::{self, BufRead, BufReader, Read};

use super::{
    ArchiveError, DATABASE_FILE, FORMAT, KEYS_FILE, KeyError, KeyLine, MANIFEST_FILE, Manifest,
    PAGE_BYTES, stated_page_count,
};
use crate::limits::DURABLE_VALUE_MAX_BYTES;

const MANIFEST_MAX_BYTES: u64 = 16 << 10;
/// Enough for the largest key and value in base64.
const LINE_MAX_BYTES: usize = DURABLE_VALUE_MAX_BYTES / 2 * 3;
/// The latest time that JavaScript can represent.
const ALARM_MAX: i64 = 8_640_000_000_000_000;

#[derive(PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub enum Item {
    /// A page that is not zeros. Numbers start at 0.
    Page {
        number: u32,
        page: Vec<u8>,
    },
    Key {
        key: Vec<u8>,
        value: Vec<u8>,
    },
}

type Emit<'a> = &'a mut dyn FnMut(Item) -> io::Result<()>;

/// Passes the content to `emit`. It is only valid if this succeeds.
pub fn read(from: &mut dyn Read, emit: Emit<'_>) -> Result<Manifest, ArchiveError> {
    let mut missing = vec![MANIFEST_FILE, DATABASE_FILE, KEYS_FILE];
    let mut manifest = None;
    // Raw, because the library would read an extended header of any size into memory.
    for entry in tar::Archive::new(from).entries()?.raw(true) {
        let entry = entry?;
        let kind = entry.header().entry_type();
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let name = path.rsplit('/').next().unwrap_or_default();
        // macOS adds hidden files.
        if kind.is_dir()
            || kind.is_pax_local_extensions()
            || kind.is_pax_global_extensions()
            || name.starts_with('.')
        {
            continue;
        }
        let Some(position) = missing.iter().position(|it| *it == name && kind.is_file()) else {
            return Err(ArchiveError::Unexpected(path));
        };
        let size = entry.size();
        let mut file = BufReader::new(entry.take(size));
        match missing.remove(position) {
            MANIFEST_FILE => manifest = Some(read_manifest(&mut file)?),
            DATABASE_FILE => read_database(&mut file, size, emit)?,
            _ => read_keys(&mut file, emit)?,
        }
        if file.get_ref().limit() > 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
    }
    match missing.first() {
        Some(name) => Err(ArchiveError::Missing(name)),
        None => manifest.ok_or(ArchiveError::Missing(MANIFEST_FILE)),
    }
}

fn without_byte_order_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

fn read_manifest(file: &mut dyn Read) -> Result<Manifest, ArchiveError> {
    let mut text = Vec::new();
    file.take(MANIFEST_MAX_BYTES).read_to_end(&mut text)?;
    let manifest = serde_json::from_slice::<Manifest>(without_byte_order_mark(&text))
        .map_err(|error| ArchiveError::Manifest(error.to_string()))?;
    if manifest.format != FORMAT {
        return Err(ArchiveError::Manifest(format!(
            "this release reads only format {FORMAT}"
        )));
    }
    if manifest
        .alarm
        .is_some_and(|time| !(0..=ALARM_MAX).contains(&time))
    {
        return Err(ArchiveError::Manifest(
            "`alarm` must be a time in milliseconds since 1970".into(),
        ));
    }
    Ok(manifest)
}

fn read_database(file: &mut dyn Read, size: u64, emit: Emit<'_>) -> Result<(), ArchiveError> {
    let count = u32::try_from(size / PAGE_BYTES as u64)
        .ok()
        .filter(|_| size.is_multiple_of(PAGE_BYTES as u64))
        .ok_or(ArchiveError::NotADatabase)?;
    let mut page = [0; PAGE_BYTES];
    for number in 0..count {
        file.read_exact(&mut page)?;
        if number == 0 {
            check_header(&page, count)?;
        }
        if page != [0; PAGE_BYTES] {
            emit(Item::Page {
                number,
                page: page.to_vec(),
            })?;
        }
    }
    Ok(())
}

/// The offsets are those of section 1.3 of SQLite's "Database File Format".
fn check_header(header: &[u8; PAGE_BYTES], count: u32) -> Result<(), ArchiveError> {
    let is_utf16 = header[59] > 1;
    if !header.starts_with(b"SQLite format 3\0") || is_utf16 {
        return Err(ArchiveError::NotADatabase);
    }
    let uses_wal = header[18..20] != [1, 1];
    let uses_auto_vacuum = header[52..56] != [0; 4];
    match stated_page_count(header).filter(|_| !uses_wal && !uses_auto_vacuum) {
        None => Err(ArchiveError::DatabaseSettings),
        Some(stated) if stated != count => Err(ArchiveError::NotADatabase),
        Some(_) => Ok(()),
    }
}

fn read_keys(file: &mut dyn BufRead, emit: Emit<'_>) -> Result<(), ArchiveError> {
    for number in 1.. {
        let mut line = Vec::new();
        match (&mut *file)
            .take(LINE_MAX_BYTES as u64)
            .read_until(b'\n', &mut line)?
        {
            0 => break,
            LINE_MAX_BYTES => return Err(ArchiveError::Key(number, KeyError::TooLarge)),
            _ => {}
        }
        let line = without_byte_order_mark(&line).trim_ascii();
        if !line.is_empty() {
            emit(KeyLine::parse(line).map_err(|error| ArchiveError::Key(number, error))?)?;
        }
    }
    Ok(())
}
