//! The table of loaded modules. Beyond its limits, the least recently used are evicted.
//!
//! Removed modules are dropped after the lock is released, because unmapping takes a while. So the methods that
//! remove modules belong on a blocking thread.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use orama_proto::ContentId;
use parking_lot::RwLock;

use super::limits::{Footprint, ModuleLimits};
use crate::runtime::metrics::Metrics;
use crate::runtime::prepared::PreparedModule;

/// An eviction frees this fraction of the limits too, so that few loads have to sort the table.
const SLACK_DIVISOR: usize = 32;

struct Entry {
    module: Arc<PreparedModule>,
    footprint: Footprint,
    last_used: AtomicU64,
    /// Orders modules with the same `last_used`, because the clock stands still while nothing runs.
    sequence: u64,
}

#[derive(Default)]
struct Table {
    entries: HashMap<ContentId, Entry>,
    /// The number of loaded scripts of each engine.
    engines: HashMap<ContentId, usize>,
    total: Footprint,
    insertions: u64,
}

impl Table {
    fn add(&mut self, cid: ContentId, module: Arc<PreparedModule>, last_used: u64) {
        if let Some(script) = &module.script {
            let scripts = self.engines.entry(script.description.engine).or_default();
            *scripts += 1;
            if *scripts == 1 {
                self.total += Footprint::of_file(&script.engine.module);
            }
        }
        let footprint = Footprint::of_module(&module);
        self.total += footprint;
        self.insertions += 1;
        let entry = Entry {
            module,
            footprint,
            last_used: AtomicU64::new(last_used),
            sequence: self.insertions,
        };
        self.entries.insert(cid, entry);
    }

    fn remove(&mut self, cid: &ContentId) -> Option<Entry> {
        let entry = self.entries.remove(cid)?;
        self.total -= entry.footprint;
        if let Some(script) = &entry.module.script
            && let Some(scripts) = self.engines.get_mut(&script.description.engine)
        {
            *scripts -= 1;
            if *scripts == 0 {
                self.engines.remove(&script.description.engine);
                self.total -= Footprint::of_file(&script.engine.module);
            }
        }
        Some(entry)
    }

    /// The modules with their last uses, the least recently used first.
    fn by_last_use(&self) -> Vec<(ContentId, u64)> {
        let mut order = Vec::with_capacity(self.entries.len());
        for (cid, entry) in &self.entries {
            let last_used = entry.last_used.load(Ordering::Relaxed);
            order.push((last_used, entry.sequence, *cid));
        }
        order.sort_unstable_by_key(|(last_used, sequence, _)| (*last_used, *sequence));
        let order = order.into_iter();
        order.map(|(last_used, _, cid)| (cid, last_used)).collect()
    }

    fn evict(&mut self, limits: ModuleLimits, kept: &ContentId) -> Vec<Entry> {
        let mut evicted = Vec::new();
        if self.total.fits(limits) {
            return evicted;
        }
        let target = ModuleLimits {
            bytes: limits.bytes - limits.bytes / SLACK_DIVISOR,
            files: limits.files - limits.files / SLACK_DIVISOR,
        };
        for (cid, _) in self.by_last_use() {
            if self.total.fits(target) {
                break;
            }
            if cid != *kept {
                evicted.extend(self.remove(&cid));
            }
        }
        evicted
    }
}

pub(crate) struct LoadedModules {
    table: RwLock<Table>,
    limits: ModuleLimits,
    metrics: Arc<Metrics>,
}

impl LoadedModules {
    pub(super) fn new(limits: ModuleLimits, metrics: Arc<Metrics>) -> Self {
        metrics.module_bytes_limit.set(gauge(limits.bytes));
        metrics.module_files_limit.set(gauge(limits.files));
        Self {
            table: RwLock::default(),
            limits,
            metrics,
        }
    }

    /// Looks up a module, and sets its last use to `now`.
    pub(crate) fn get(&self, cid: &ContentId, now: u64) -> Option<Arc<PreparedModule>> {
        let table = self.table.read();
        let entry = table.entries.get(cid)?;
        // Write the timestamp only if it changed, to avoid cache line contention.
        if entry.last_used.load(Ordering::Relaxed) != now {
            entry.last_used.store(now, Ordering::Relaxed);
        }
        Some(entry.module.clone())
    }

    pub(super) fn recent_peak(&self, cid: &ContentId) -> Option<usize> {
        let table = self.table.read();
        table
            .entries
            .get(cid)
            .map(|entry| entry.module.recent.get())
    }

    pub(crate) fn contains(&self, cid: &ContentId) -> bool {
        self.table.read().entries.contains_key(cid)
    }

    pub(super) fn ids(&self) -> HashSet<ContentId> {
        self.table.read().entries.keys().copied().collect()
    }

    /// How many of `cids` it takes until the loaded ones among them exceed half of a limit, if they do.
    pub(crate) fn filling_half(&self, mut cids: impl Iterator<Item = ContentId>) -> Option<usize> {
        let half = ModuleLimits {
            bytes: self.limits.bytes / 2,
            files: self.limits.files / 2,
        };
        let table = self.table.read();
        let mut total = Footprint::default();
        let last = cids.position(|cid| {
            if let Some(entry) = table.entries.get(&cid) {
                total += entry.footprint;
            }
            !total.fits(half)
        });
        last.map(|position| position + 1)
    }

    pub(super) fn insert(&self, cid: ContentId, module: Arc<PreparedModule>, now: u64) {
        self.change(|table| {
            let replaced = table.remove(&cid);
            table.add(cid, module, now);
            let mut removed = self.evict(table, &cid);
            removed.extend(replaced);
            removed
        });
    }

    /// Updates the footprint of a module that has gained a snapshot.
    pub(super) fn measure_again(&self, cid: &ContentId) {
        self.change(|table| {
            let Some(entry) = table.remove(cid) else {
                return Vec::new();
            };
            table.add(*cid, entry.module, entry.last_used.into_inner());
            self.evict(table, cid)
        });
    }

    /// All loaded modules. This does not count as their use.
    pub(super) fn all(&self) -> Vec<(ContentId, Arc<PreparedModule>)> {
        let table = self.table.read();
        let entries = table.entries.iter();
        entries
            .map(|(cid, entry)| (*cid, Arc::clone(&entry.module)))
            .collect()
    }

    /// Unloads the modules that are not in `keep`.
    pub(super) fn retain(&self, keep: &HashSet<ContentId>) {
        self.change(|table| {
            let loaded = table.entries.keys().copied();
            let unwanted: Vec<_> = loaded.filter(|cid| !keep.contains(cid)).collect();
            unwanted
                .iter()
                .filter_map(|cid| table.remove(cid))
                .collect()
        });
    }

    /// Unloads the scripts that were not used after `since`, except for the `kept` most recently used scripts.
    pub(crate) fn unload_idle_scripts(&self, since: u64, kept: usize) {
        self.change(|table| {
            let mut scripts = table.by_last_use();
            scripts.retain(|(cid, _)| table.entries[cid].module.script.is_some());
            scripts.truncate(scripts.len().saturating_sub(kept));
            let idle = scripts.iter().filter(|(_, last_used)| *last_used <= since);
            idle.filter_map(|(cid, _)| table.remove(cid)).collect()
        });
    }

    fn evict(&self, table: &mut Table, kept: &ContentId) -> Vec<Entry> {
        let evicted = table.evict(self.limits, kept);
        self.metrics.modules_evicted.inc_by(evicted.len() as u64);
        evicted
    }

    /// Runs a change that returns the entries it has removed.
    fn change(&self, change: impl FnOnce(&mut Table) -> Vec<Entry>) {
        let mut table = self.table.write();
        let removed = change(&mut table);
        self.metrics.modules_loaded.set(gauge(table.entries.len()));
        self.metrics.module_bytes.set(gauge(table.total.bytes));
        self.metrics.module_files.set(gauge(table.total.files));
        drop(table);
        drop(removed);
    }
}

fn gauge(value: usize) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
