//! Labelled counters whose series all exist from the start.
//!
//! Prometheus computes an increase from two samples of a series. A series that first appears with a fault has no
//! earlier sample, so its alert stays silent and its panel is empty until then. A family is therefore registered
//! with all its label values, each starting at 0. The workspace's lints forbid creating one any other way.
#![expect(
    clippy::disallowed_types,
    reason = "this wrapper creates every series up front"
)]

use std::fmt::Debug;

use prometheus::{IntCounter, IntCounterVec, Opts, Registry};

/// A placeholder for label values that are known only at runtime: see [`Counters::begin`].
pub const LATER: &[&str] = &[];

/// A family of counters.
#[derive(Debug, Clone)]
pub struct Counters {
    family: IntCounterVec,
    /// The values of each label.
    values: Vec<Vec<String>>,
}

impl Counters {
    /// Registers a counter family, with a series for every combination of label values.
    pub fn register(
        registry: &Registry,
        name: &str,
        help: &str,
        labels: &[(&str, &[&str])],
    ) -> Result<Self, prometheus::Error> {
        let names: Vec<&str> = labels.iter().map(|(label, _)| *label).collect();
        let values = labels
            .iter()
            .map(|(_, values)| values.iter().map(|&value| value.to_owned()).collect());
        let family = IntCounterVec::new(Opts::new(name, help), &names)?;
        registry.register(Box::new(family.clone()))?;
        let counters = Self {
            family,
            values: values.collect(),
        };
        counters.create_series(&mut Vec::new());
        Ok(counters)
    }

    /// Creates the series for one value of the first label, which was registered with [`LATER`].
    pub fn begin(&self, first: &str) {
        self.create_series(&mut vec![first]);
    }

    /// Creates every series whose label values start with `chosen`.
    fn create_series<'a>(&'a self, chosen: &mut Vec<&'a str>) {
        let Some(values) = self.values.get(chosen.len()) else {
            self.family.with_label_values(chosen);
            return;
        };
        for value in values {
            chosen.push(value);
            self.create_series(chosen);
            chosen.pop();
        }
    }

    /// The counter with these label values, in registration order.
    pub fn with_label_values<V: AsRef<str> + Debug>(&self, values: &[V]) -> IntCounter {
        if cfg!(any(test, debug_assertions)) {
            assert!(
                values.iter().zip(&self.values).all(|(value, known)| {
                    known.is_empty() || known.iter().any(|known| known == value.as_ref())
                }),
                "{values:?} is not among the values that this family was registered with: {self:?}"
            );
        }
        self.family.with_label_values(values)
    }
}

#[cfg(test)]
mod tests {
    use prometheus::TextEncoder;

    use super::*;

    #[test]
    fn every_series_begins_at_zero() {
        let registry = Registry::new();
        let labels = [("group", LATER), ("result", &["ok", "failed"])];
        let later = Counters::register(&registry, "later", "h", &labels).unwrap();
        let labels = [("kind", &["a", "b"][..]), ("result", &["ok", "failed"])];
        Counters::register(&registry, "known", "h", &labels).unwrap();
        let series = || {
            let text = TextEncoder::new()
                .encode_to_string(&registry.gather())
                .unwrap();
            let lines = text.lines().filter(|line| !line.starts_with('#'));
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        let known = [
            r#"known{kind="a",result="failed"} 0"#,
            r#"known{kind="a",result="ok"} 0"#,
            r#"known{kind="b",result="failed"} 0"#,
            r#"known{kind="b",result="ok"} 0"#,
        ];
        assert_eq!(series(), known);
        later.begin("meta");
        later.with_label_values(&["meta", "failed"]).inc();
        let begun = [
            r#"later{group="meta",result="failed"} 1"#,
            r#"later{group="meta",result="ok"} 0"#,
        ];
        assert_eq!(series()[4..], begun);
    }

    #[test]
    #[should_panic(expected = "not among the values")]
    fn unregistered_label_value_panics_in_debug_builds() {
        let labels: [(&str, &[&str]); 1] = [("result", &["ok"])];
        let counters = Counters::register(&Registry::new(), "n", "h", &labels).unwrap();
        counters.with_label_values(&["failed"]);
    }
}
