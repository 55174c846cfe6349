//! How full this node is, for autoscalers. It counts only what another worker would relieve.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus::{Gauge, GaugeVec, Registry};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// The weight of a sample in the moving average, which therefore covers about five seconds.
const SAMPLE_WEIGHT: f64 = 0.1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    Cpu,
    Slots,
    Memory,
    Connections,
}

impl Resource {
    const ALL: [Self; 4] = [Self::Cpu, Self::Slots, Self::Memory, Self::Connections];

    fn label(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Slots => "slots",
            Self::Memory => "memory",
            Self::Connections => "connections",
        }
    }

    /// Connections last, so their number needs no smoothing.
    fn sample_weight(self) -> f64 {
        match self {
            Self::Cpu | Self::Slots | Self::Memory => SAMPLE_WEIGHT,
            Self::Connections => 1.0,
        }
    }
}

orama_proto::metrics! {
    struct Metrics {
        /// How full this node is, from 0 to 1: the highest orama_resource_saturation_ratio. At 1 it queues or rejects work.
        highest: Gauge("orama_saturation_ratio"),
        /// Use of a resource, relative to the nearest limit of the node or of a namespace's share.
        by_resource: GaugeVec("orama_resource_saturation_ratio", &["resource"]),
    }
}

type Source = Box<dyn FnMut() -> f64 + Send>;

pub struct Saturation {
    sources: Mutex<Vec<(Resource, Source)>>,
    metrics: Metrics,
}

impl Saturation {
    pub(crate) fn register(registry: &Registry) -> prometheus::Result<Arc<Self>> {
        let saturation = Self {
            sources: Mutex::default(),
            metrics: Metrics::register(registry)?,
        };
        saturation.sample();
        Ok(Arc::new(saturation))
    }

    /// Adds a limit. `ratio` returns the share of it that is in use now.
    pub fn watch(&self, resource: Resource, ratio: impl FnMut() -> f64 + Send + 'static) {
        self.sources.lock().push((resource, Box::new(ratio)));
    }

    pub(crate) async fn run(self: Arc<Self>) {
        loop {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            self.sample();
        }
    }

    fn sample(&self) {
        let mut sources = self.sources.lock();
        let mut highest = 0.0;
        for resource in Resource::ALL {
            let current = sources
                .iter_mut()
                .filter(|(of, _)| *of == resource)
                .map(|(_, ratio)| ratio())
                .fold(0.0, f64::max)
                .min(1.0);
            let gauge = self
                .metrics
                .by_resource
                .with_label_values(&[resource.label()]);
            gauge.add((current - gauge.get()) * resource.sample_weight());
            highest = gauge.get().max(highest);
        }
        self.metrics.highest.set(highest);
    }
}
