//! Exports renamed metrics under the names of earlier releases too.

use prometheus::proto::{Metric, MetricFamily};

/// A metric that a release exported under another name.
struct Renamed {
    old: &'static str,
    new: &'static str,
    /// Pairs of an old and a new label value. Series with the new value are repeated with the old one.
    label_values: &'static [(&'static str, &'static str)],
}

/// `tools/reference/metrics.py` reads this table.
const RENAMED: &[Renamed] = &[
    Renamed {
        old: "anabranch_autoscaler_unanswered_total",
        new: "anabranch_autoscaler_prometheus_failures_total",
        label_values: &[],
    },
    Renamed {
        old: "anabranch_autoscaler_wanted_shards",
        new: "anabranch_autoscaler_recommended_shards",
        label_values: &[],
    },
    // Releases differ in a label value. Both values in the current metric would double its sum.
    Renamed {
        old: "anabranch_operator_installations",
        new: "anabranch_operator_other_installations",
        label_values: &[("looked_after", "reconciled")],
    },
    Renamed {
        old: "anabranch_operator_leads",
        new: "anabranch_operator_is_leader",
        label_values: &[],
    },
    Renamed {
        old: "anabranch_operator_rounds_total",
        new: "anabranch_operator_reconciles_total",
        label_values: &[],
    },
    Renamed {
        old: "anabranch_retention_released_bytes_total",
        new: "anabranch_retention_expired_bytes_total",
        label_values: &[],
    },
    Renamed {
        old: "anabranch_store_lazy_sets_total",
        new: "anabranch_store_async_sets_total",
        label_values: &[],
    },
];

/// Adds a copy of each renamed family under its old name. Both have the values of the same scrape.
pub(crate) fn with_deprecated_names(mut families: Vec<MetricFamily>) -> Vec<MetricFamily> {
    for renamed in RENAMED {
        let current = families.iter().find(|family| family.name() == renamed.new);
        let copy = current.map(|family| renamed.copy_of(family));
        families.extend(copy);
    }
    families
}

impl Renamed {
    fn copy_of(&self, current: &MetricFamily) -> MetricFamily {
        let mut family = current.clone();
        family.set_name(self.old.to_owned());
        family.set_help(format!("Deprecated: use {}", self.new));
        let series = current.get_metric().iter();
        let repeated = series.filter_map(|series| self.with_old_label_value(series));
        family.mut_metric().extend(repeated);
        family
    }

    fn with_old_label_value(&self, series: &Metric) -> Option<Metric> {
        self.label_values.iter().find_map(|(old, new)| {
            let mut labels = series.get_label().to_vec();
            let label = labels.iter_mut().find(|label| label.value() == *new)?;
            label.set_value((*old).to_owned());
            let mut series = series.clone();
            series.set_label(labels);
            Some(series)
        })
    }
}

#[cfg(test)]
mod tests {
    use prometheus::{IntCounter, IntGaugeVec, Opts, Registry, TextEncoder};

    use super::*;

    fn lines(registry: &Registry) -> Vec<String> {
        let families = with_deprecated_names(registry.gather());
        let text = TextEncoder::new().encode_to_string(&families);
        text.expect("encoded").lines().map(str::to_owned).collect()
    }

    #[test]
    fn a_renamed_metric_has_the_same_value_under_both_names() {
        let registry = Registry::new();
        let counter = IntCounter::new("anabranch_store_async_sets_total", "Sets").expect("valid");
        registry.register(Box::new(counter.clone())).expect("new");
        counter.inc_by(3);
        assert_eq!(
            lines(&registry),
            [
                "# HELP anabranch_store_async_sets_total Sets",
                "# TYPE anabranch_store_async_sets_total counter",
                "anabranch_store_async_sets_total 3",
                "# HELP anabranch_store_lazy_sets_total Deprecated: use anabranch_store_async_sets_total",
                "# TYPE anabranch_store_lazy_sets_total counter",
                "anabranch_store_lazy_sets_total 3",
            ]
        );
    }

    #[test]
    fn an_old_label_value_appears_only_under_the_old_name() {
        let registry = Registry::new();
        let options = Opts::new("anabranch_operator_other_installations", "Installations");
        let gauge = IntGaugeVec::new(options, &["state"]).expect("valid");
        registry.register(Box::new(gauge.clone())).expect("new");
        gauge.with_label_values(&["reconciled"]).set(2);
        gauge.with_label_values(&["refused"]).set(1);
        let mut series = lines(&registry);
        series.retain(|line| !line.starts_with('#'));
        assert_eq!(
            series,
            [
                r#"anabranch_operator_other_installations{state="reconciled"} 2"#,
                r#"anabranch_operator_other_installations{state="refused"} 1"#,
                r#"anabranch_operator_installations{state="reconciled"} 2"#,
                r#"anabranch_operator_installations{state="refused"} 1"#,
                r#"anabranch_operator_installations{state="looked_after"} 2"#,
            ]
        );
    }
}
