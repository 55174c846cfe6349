//! Writes one Durable Object to an archive. One read transaction covers it, so the object may write meanwhile.

use std::fs::File;
use std::io;
use std::path::Path;

use orama_proto::durable_objects::ObjectKey;
use orama_proto::limits::DURABLE_ALARM_RETRIES_MAX;
use orama_proto::object_archive::{ArchiveWriter, FORMAT, Manifest, PAGE_BYTES, stated_page_count};
use orama_proto::sql::DatabaseId;
use rusqlite::types::FromSql;
use rusqlite::{Connection, OptionalExtension, Statement};

use super::{Backup, Databases, SaveFault, files};
use crate::disk;

const OBJECT: &str = "SELECT storage, unmerged, bytes, name, iif(attempts <= ?3, alarm, NULL) FROM _orama_actors \
    WHERE class = ?1 AND id = ?2";

/// The rows of the storage `?1`, with those of the unmerged commit `?2` in place of the ones that they replace.
macro_rules! merged_rows {
    ($keys:literal) => {
        concat!(
            "SELECT key, value, part FROM _orama_actor_values AS v WHERE storage = ?1 AND ",
            $keys,
            " AND NOT EXISTS (SELECT 1 FROM _orama_actor_values WHERE storage = ?2 AND key = v.key) UNION ALL \
             SELECT key, value, part FROM _orama_actor_values WHERE storage = ?2 AND value IS NOT NULL AND ",
            $keys,
            " ORDER BY key, part"
        )
    };
}
// Integers sort before blobs.
const PAGES: &str = merged_rows!("key < x''");
const KEYS: &str = merged_rows!("key >= x''");

/// The default is an object that has stored nothing.
#[derive(Default)]
struct Object {
    storages: [Option<i64>; 2],
    bytes: i64,
    name: Option<String>,
    alarm: Option<i64>,
}

impl Object {
    fn read(source: &Connection, key: ObjectKey) -> rusqlite::Result<Self> {
        let found = source.query_row(
            OBJECT,
            (key.class.0, key.id.0, DURABLE_ALARM_RETRIES_MAX),
            |row| {
                Ok(Self {
                    storages: [row.get(0)?, row.get(1)?],
                    bytes: row.get(2)?,
                    name: row.get(3)?,
                    alarm: row.get(4)?,
                })
            },
        );
        Ok(found.optional()?.unwrap_or_default())
    }

    fn rows<K: FromSql>(
        &self,
        statement: &mut Statement<'_>,
    ) -> io::Result<impl Iterator<Item = io::Result<(K, Vec<u8>)>>> {
        let rows = statement.query_map(self.storages, |row| Ok((row.get(0)?, row.get(1)?)));
        Ok(rows
            .map_err(io::Error::other)?
            .map(|row| row.map_err(io::Error::other)))
    }
}

impl Databases {
    /// Like [`Self::backup`], for the archive of one object. Fails if the header of its SQL database, which a guest
    /// writes, states more than `max_bytes`.
    pub fn archive_object(
        &self,
        id: &DatabaseId,
        key: ObjectKey,
        max_bytes: u64,
        to: &Path,
    ) -> Result<Option<Backup>, SaveFault> {
        self.copy_with(id, |slot| {
            let (source, mark) = self
                .handles
                .open_with_retry(|| files::begin_read(&slot.path))?;
            self.write_archive(&source, key, max_bytes, to)?;
            drop(source);
            let (bytes, sum) = files::sum(to)?;
            Ok(Backup {
                path: to.to_owned(),
                mark,
                bytes,
                sum,
            })
        })
    }

    fn write_archive(
        &self,
        source: &Connection,
        key: ObjectKey,
        max_bytes: u64,
        to: &Path,
    ) -> io::Result<()> {
        let object = Object::read(source, key).map_err(io::Error::other)?;
        let mut pages = source.prepare(PAGES).map_err(io::Error::other)?;
        let mut keys = source.prepare(KEYS).map_err(io::Error::other)?;
        let bytes_of = |count: u32| u64::from(count) * PAGE_BYTES as u64;
        let page_count = match object.rows::<u32>(&mut pages)?.next().transpose()? {
            None => Some(0),
            Some((0, header)) => stated_page_count(&header).filter(|it| bytes_of(*it) <= max_bytes),
            Some(_) => None,
        };
        let page_count = page_count.ok_or_else(|| {
            io::Error::other("the header of an object's SQL database is malformed")
        })?;
        let estimate = bytes_of(page_count) + object.bytes.unsigned_abs() / 3 * 4;
        let _reservation = disk::reserve(&self.dir, estimate, disk::BULK_RESERVED_BYTES)?;

        let manifest = Manifest {
            format: FORMAT,
            name: object.name.clone(),
            alarm: object.alarm,
        };
        let mut writer = ArchiveWriter::begin(File::create(to)?, &manifest)?;
        writer.database(page_count, object.rows(&mut pages)?)?;
        writer.finish(object.rows(&mut keys)?)?;
        Ok(())
    }
}
