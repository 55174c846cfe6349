//! Metrics of namespace limits, computed on each scrape for the namespaces that are closest to a limit.

use std::sync::{Arc, Weak};

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{CounterVec, GaugeVec, Opts, Registry};

use super::tenant::LimitUse;
use super::{Inner, Table};

/// The maximum number of namespaces in each metric.
pub(super) const NAMESPACES_MAX: usize = 100;

struct Families {
    limit: GaugeVec,
    used: GaugeVec,
    limited: CounterVec,
    suspended: GaugeVec,
}

impl Families {
    fn new() -> Result<Self, prometheus::Error> {
        let labels = &["namespace", "limit"];
        let limit = Opts::new(
            "orama_namespace_limit",
            "A limit of a namespace. Rates are per second, and time is in seconds.",
        );
        let used = Opts::new(
            "orama_namespace_limit_used",
            "A namespace's use of a limit in the whole cluster, in the limit's unit.",
        );
        let limited = Opts::new(
            "orama_namespace_limited_total",
            "Requests, messages and invocations that this node rejected because of a namespace's limit.",
        );
        let suspended = Opts::new(
            "orama_namespace_suspended",
            "1 for each namespace that is suspended.",
        );
        Ok(Self {
            limit: GaugeVec::new(limit, labels)?,
            used: GaugeVec::new(used, labels)?,
            limited: CounterVec::new(limited, labels)?,
            suspended: GaugeVec::new(suspended, &["namespace"])?,
        })
    }

    fn all(&self) -> [&dyn Collector; 4] {
        [&self.limit, &self.used, &self.limited, &self.suspended]
    }

    fn fill(&self, table: &Table) {
        let mut tenants: Vec<_> = table.tenants.values().collect();
        tenants.sort_by_key(|tenant| &tenant.name);
        let suspended = tenants.iter().filter(|tenant| tenant.is_suspended());
        for tenant in suspended.take(NAMESPACES_MAX) {
            let labels = [tenant.name.as_str()];
            self.suspended.with_label_values(&labels).set(1.0);
        }
        let mut uses: Vec<_> = tenants
            .iter()
            .map(|tenant| (&tenant.name, tenant.uses()))
            .filter(|(_, uses)| !uses.is_empty())
            .collect();
        uses.sort_by(|a, b| utilization(&b.1).total_cmp(&utilization(&a.1)));
        for (name, uses) in uses.into_iter().take(NAMESPACES_MAX) {
            for usage in uses {
                let labels = [name.as_str(), usage.limit.as_str()];
                let unit = if usage.limit.is_time() { 1e6 } else { 1.0 };
                let scale = unit * usage.quota.period_secs as f64;
                let limit = usage.quota.amount as f64 / scale;
                self.limit.with_label_values(&labels).set(limit);
                if let Some(used) = usage.used {
                    self.used.with_label_values(&labels).set(used / scale);
                    self.limited
                        .with_label_values(&labels)
                        .inc_by(usage.rejected as f64);
                }
            }
        }
    }
}

/// The highest utilization among a namespace's limits.
fn utilization(uses: &[LimitUse]) -> f64 {
    let fractions = uses
        .iter()
        .filter_map(|usage| Some(usage.used? / usage.quota.amount as f64));
    fractions.fold(0.0, f64::max)
}

struct Series {
    quotas: Weak<Inner>,
    described: Families,
}

impl Collector for Series {
    fn desc(&self) -> Vec<&Desc> {
        let collectors = self.described.all().into_iter();
        collectors.flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let (Some(quotas), Ok(families)) = (self.quotas.upgrade(), Families::new()) else {
            return Vec::new();
        };
        families.fill(&quotas.table());
        let collectors = families.all().into_iter();
        collectors.flat_map(Collector::collect).collect()
    }
}

pub(super) fn register(quotas: &Arc<Inner>, registry: &Registry) -> Result<(), prometheus::Error> {
    registry.register(Box::new(Series {
        quotas: Arc::downgrade(quotas),
        described: Families::new()?,
    }))
}
