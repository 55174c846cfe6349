//! KV and R2 across failures and backups.
