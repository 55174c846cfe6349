//! Parameters of backups and restores.

use crate::gateway::routes::value_types::{Flag, Integer, Text};
use crate::gateway::routes::{Header, Query, header, query};

pub(crate) const BACKUP_KEY: Header = header(
    "Orama-Backup-Key",
    "32 bytes in base64, which the client derives from its backup key.",
);
pub(crate) const UNLESS_VERSION: Query<Text> = query(
    "unless_version",
    Text,
    "The header `Orama-Database-Version` of an earlier export. If the database still has that version, the body is empty.",
);
pub(crate) const SNAPSHOT_AGE: Query<Integer> = query(
    "snapshot_age",
    Integer,
    "Seconds since the database was exported. Leaves out content of KV and R2 that was freed well before that.",
);
pub(crate) const DEFAULT_LIMITS: Query<Flag> = query(
    "default_limits",
    Flag,
    "`1` gives an empty cluster the backup's default limits, even if it has new keys.",
);
pub(crate) const LOST_MODULES: Query<Integer> = query(
    "lost_modules",
    Integer,
    "How many of the namespace's modules the backup lacks.",
);
pub(crate) const DIVERGED: Query<Flag> = query(
    "diverged",
    Flag,
    "`1` also names the members that have diverged or are unreachable, whose changes a backup may lack.",
);
