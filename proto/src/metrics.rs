//! Declares Prometheus metrics: [`metrics!`](crate::metrics!) for a module's set, and [`Metric`] for a single one.

mod counters;

use prometheus::core::{Atomic, Collector, GenericCounter, GenericGauge, GenericGaugeVec};
use prometheus::{Histogram, HistogramOpts, HistogramVec, Opts, PullingGauge, Registry, Result};

pub use counters::{Counters, LATER};

/// Declares a struct of metrics, and its function `register(&Registry)`.
///
/// A field has one of two forms:
/// - `field: Type("name", options)` is a metric. Its doc comment is the help text, and its options are those of
///   [`Metric`].
/// - `field: Type = expression` is any other value. It may use earlier fields, such as to look up a series only once.
///
/// ```
/// use orama_proto::metrics::Counters;
/// use prometheus::{Histogram, IntCounter, Registry};
///
/// orama_proto::metrics! {
///     struct Metrics {
///         /// Duration of a lookup.
///         seconds: Histogram("lookup_seconds", &[0.1, 1.0]),
///         /// Lookups, by result.
///         lookups: Counters("lookups_total", &[("result", &["hit", "miss"])]),
///         hits: IntCounter = lookups.with_label_values(&["hit"]),
///     }
/// }
///
/// let registry = Registry::new();
/// Metrics::register(&registry)?.hits.inc();
/// assert_eq!(registry.gather()[1].help(), "Lookups, by result.");
/// # Ok::<(), prometheus::Error>(())
/// ```
#[macro_export]
macro_rules! metrics {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {$(
            $(#[doc = $help:literal])*
            $field_visibility:vis $field:ident: $type:tt $(<$($parameter:ty),+>)?
            $(($metric:literal $(, $option:expr)* $(,)?))?
            $(= $value:expr)?,
        )+}
    ) => {
        $(#[$attribute])*
        $visibility struct $name {
            $($(#[doc = $help])* $field_visibility $field: $type $(<$($parameter),+>)?,)+
        }

        impl $name {
            /// Creates and registers the metrics.
            $visibility fn register(registry: &prometheus::Registry) -> prometheus::Result<Self> {
                $(
                    let _help = concat!($($help),*).trim();
                    $(let $field =
                        <$type as $crate::metrics::Metric>::register(registry, $metric, _help, ($($option),*))?;)?
                    $(let $field = $value;)?
                )+
                Ok(Self { $($field),+ })
            }
        }
    };
}

/// A type of metric.
pub trait Metric: Sized {
    /// The arguments besides the name and the help text.
    type Options<'a>;

    /// Creates the metric and adds it to the registry.
    fn register(
        registry: &Registry,
        name: &str,
        help: &str,
        options: Self::Options<'_>,
    ) -> Result<Self>;
}

fn add<C: Collector + Clone + 'static>(registry: &Registry, collector: C) -> Result<C> {
    registry.register(Box::new(collector.clone()))?;
    Ok(collector)
}

impl<P: Atomic + 'static> Metric for GenericCounter<P> {
    type Options<'a> = ();

    fn register(registry: &Registry, name: &str, help: &str, (): ()) -> Result<Self> {
        add(registry, Self::new(name, help)?)
    }
}

impl<P: Atomic + 'static> Metric for GenericGauge<P> {
    type Options<'a> = ();

    fn register(registry: &Registry, name: &str, help: &str, (): ()) -> Result<Self> {
        add(registry, Self::new(name, help)?)
    }
}

impl<P: Atomic + 'static> Metric for GenericGaugeVec<P> {
    type Options<'a> = &'a [&'a str];

    fn register(registry: &Registry, name: &str, help: &str, labels: &[&str]) -> Result<Self> {
        add(registry, Self::new(Opts::new(name, help), labels)?)
    }
}

impl Metric for PullingGauge {
    type Options<'a> = Box<dyn Fn() -> f64 + Send + Sync>;

    fn register(
        registry: &Registry,
        name: &str,
        help: &str,
        read: Self::Options<'_>,
    ) -> Result<Self> {
        add(registry, Self::new(name, help, read)?)
    }
}

impl Metric for Histogram {
    type Options<'a> = &'a [f64];

    fn register(registry: &Registry, name: &str, help: &str, buckets: &[f64]) -> Result<Self> {
        let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        add(registry, Self::with_opts(options)?)
    }
}

impl Metric for HistogramVec {
    type Options<'a> = (&'a [f64], &'a [&'a str]);

    fn register(
        registry: &Registry,
        name: &str,
        help: &str,
        (buckets, labels): Self::Options<'_>,
    ) -> Result<Self> {
        let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
        add(registry, Self::new(options, labels)?)
    }
}

impl Metric for Counters {
    type Options<'a> = &'a [(&'a str, &'a [&'a str])];

    fn register(
        registry: &Registry,
        name: &str,
        help: &str,
        labels: Self::Options<'_>,
    ) -> Result<Self> {
        Self::register(registry, name, help, labels)
    }
}
