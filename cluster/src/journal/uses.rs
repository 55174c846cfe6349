//! When functions, secrets, files and API keys were last used.
//!
//! Each has one row, `namespace 0 kind name`, with the time in microseconds. This table was added later than the
//! others. A missing table is read as empty.

use orama_proto::journal::{KeyUse, UsedResource};
use orama_proto::{FunctionName, Namespace, SecretName, Timestamp};
use redb::{Database, ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition};

use super::file::{self, Fault};
use super::tables::{end_of, namespace_prefix};

const USES: TableDefinition<'_, &[u8], u64> = TableDefinition::new("uses");
/// The maximum number of rows. Beyond it, the least recently used rows are evicted.
pub(super) const USES_MAX: usize = 100_000;

pub(super) fn record_last_uses(
    db: &Database,
    uses: &[(Namespace, UsedResource, Timestamp)],
) -> Result<(), Fault> {
    let txn = file::begin_write(db)?;
    {
        let mut table = txn.open_table(USES)?;
        for (namespace, resource, at) in uses {
            let (kind, name) = match resource {
                UsedResource::Function(name) => ("f", name.as_str()),
                UsedResource::Secret(name) => ("s", name.as_str()),
                UsedResource::File(cid) => ("o", cid.as_str()),
                UsedResource::ApiKey(id) => ("k", id.as_str()),
            };
            let key = [namespace.as_str(), "\0", kind, name].concat();
            table.insert(key.as_bytes(), at.0)?;
        }
        if table.len()? > USES_MAX as u64 {
            let mut times = table
                .iter()?
                .map(|row| Ok(row?.1.value()))
                .collect::<Result<Vec<u64>, Fault>>()?;
            // An extra tenth is evicted, so that this scan is rare.
            let surplus = times.len() - USES_MAX + USES_MAX / 10;
            let (_, cutoff, _) = times.select_nth_unstable(surplus);
            let cutoff = *cutoff;
            table.retain(|_, at| at >= cutoff)?;
        }
    }
    Ok(txn.commit()?)
}

pub(super) fn list(
    db: &Database,
    namespace: &Namespace,
) -> Result<Vec<(UsedResource, Timestamp)>, Fault> {
    let table = match db.begin_read()?.open_table(USES) {
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        table => table?,
    };
    let prefix = namespace_prefix(namespace);
    let mut uses = Vec::new();
    for row in table.range::<&[u8]>(&*prefix..&*end_of(&prefix))? {
        let (key, at) = row?;
        let name = key.value().get(prefix.len()..).unwrap_or_default();
        let name = str::from_utf8(name).unwrap_or_default();
        let resource = match name.split_at_checked(1) {
            Some(("f", name)) => FunctionName::parse(name).map(UsedResource::Function).ok(),
            Some(("s", name)) => SecretName::parse(name).map(UsedResource::Secret).ok(),
            Some(("o", name)) => Some(UsedResource::File(name.to_owned())),
            // API keys are listed separately, and a later release may record other kinds.
            _ => None,
        };
        uses.extend(resource.map(|resource| (resource, Timestamp(at.value()))));
    }
    Ok(uses)
}

/// The last uses of the API keys of one namespace, or of all.
pub(super) fn list_keys(
    db: &Database,
    namespace: Option<&Namespace>,
) -> Result<Vec<KeyUse>, Fault> {
    let table = match db.begin_read()?.open_table(USES) {
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        table => table?,
    };
    let bounds = namespace
        .map(namespace_prefix)
        .map(|prefix| (end_of(&prefix), prefix));
    let rows = match &bounds {
        Some((end, start)) => table.range::<&[u8]>(&start[..]..&end[..])?,
        None => table.iter()?,
    };
    let mut uses = Vec::new();
    for row in rows {
        let (key, at) = row?;
        let key = str::from_utf8(key.value()).unwrap_or_default();
        if let Some((namespace, key_id)) = key.split_once("\0k")
            && let Ok(namespace) = Namespace::parse(namespace)
        {
            uses.push(KeyUse {
                namespace,
                key_id: key_id.to_owned(),
                at: Timestamp(at.value()),
            });
        }
    }
    Ok(uses)
}

/// The rows that `keep` accepts, by namespace and time.
pub(super) fn rows(
    db: &Database,
    keep: impl Fn(&str, Timestamp) -> bool,
) -> Result<Vec<(Vec<u8>, u64)>, Fault> {
    let table = match db.begin_read()?.open_table(USES) {
        Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        table => table?,
    };
    let mut rows = Vec::new();
    for row in table.iter()? {
        let (key, at) = row?;
        let name = key.value().split(|byte| *byte == 0).next();
        let name = String::from_utf8_lossy(name.unwrap_or_default());
        if keep(&name, Timestamp(at.value())) {
            rows.push((key.value().to_vec(), at.value()));
        }
    }
    Ok(rows)
}

/// Writes the result of [`rows`].
pub(super) fn put_rows(db: &Database, rows: &[(Vec<u8>, u64)]) -> Result<(), Fault> {
    let txn = file::begin_write(db)?;
    {
        let mut table = txn.open_table(USES)?;
        for (key, at) in rows {
            table.insert(key.as_slice(), *at)?;
        }
    }
    Ok(txn.commit()?)
}
