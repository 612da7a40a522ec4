//! Writes Prometheus's text format.
//!
//! Other modules already keep all values. A `Collector` of a Prometheus crate could export them too, but would save little code.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

/// Names and values of labels.
pub(super) type Labels<'a> = &'a [(&'static str, &'a str)];

/// Samples by metric.
#[derive(Default)]
pub(super) struct Exposition {
    samples: BTreeMap<&'static str, String>,
}

impl Exposition {
    pub(super) fn add(&mut self, metric: &'static str, labels: Labels<'_>, value: impl Display) {
        self.add_sample(metric, "", labels, value);
    }

    /// Adds a histogram of durations. A bucket is an upper bound, and the number of durations up to there.
    pub(super) fn add_histogram(
        &mut self,
        metric: &'static str,
        labels: Labels<'_>,
        buckets: impl Iterator<Item = (Duration, u64)>,
        count: u64,
        sum: Duration,
    ) {
        let buckets = buckets.map(|(bound, count)| (bound.as_secs_f64().to_string(), count));
        for (bound, count) in buckets.chain([("+Inf".to_owned(), count)]) {
            self.add_sample(metric, "_bucket", &[labels, &[("le", bound.as_str())]].concat(), count);
        }
        self.add_sample(metric, "_sum", labels, sum.as_secs_f64());
        self.add_sample(metric, "_count", labels, count);
    }

    fn add_sample(&mut self, metric: &'static str, suffix: &str, labels: Labels<'_>, value: impl Display) {
        let labels: Vec<_> = labels
            .iter()
            .map(|(name, value)| format!("{name}=\"{}\"", escape(value)))
            .collect();
        let labels = if labels.is_empty() {
            String::new()
        } else {
            format!("{{{}}}", labels.join(","))
        };
        let samples = self.samples.entry(metric).or_default();
        samples.push_str(&format!("{metric}{suffix}{labels} {value}\n"));
    }

    /// `descriptions` has a line for each metric: its name with labels, type and help text.
    pub(super) fn text(&self, descriptions: &str) -> String {
        let mut text = String::new();
        for (name, samples) in &self.samples {
            let description = description_of(name, descriptions).unwrap_or_default();
            let (kind, help) = description.split_once(' ').unwrap_or_default();
            text.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{samples}"));
        }
        text
    }
}

/// The rest of a metric's line after its name and labels.
fn description_of<'a>(metric: &str, descriptions: &'a str) -> Option<&'a str> {
    for line in descriptions.lines() {
        if let Some((series, description)) = line.split_once(' ')
            && series.split('{').next() == Some(metric)
        {
            return Some(description);
        }
    }
    None
}

fn escape(value: &str) -> String {
    value.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_have_a_type_and_labels_are_escaped() {
        let mut exposition = Exposition::default();
        exposition.add("up", &[("id", "a\"b\\\n")], 1);
        let buckets = [(Duration::from_millis(5), 2)];
        exposition.add_histogram("took", &[], buckets.into_iter(), 3, Duration::from_millis(1500));
        let expected = r#"# HELP took How long.
# TYPE took histogram
took_bucket{le="0.005"} 2
took_bucket{le="+Inf"} 3
took_sum 1.5
took_count 3
# HELP up Whether it works.
# TYPE up gauge
up{id="a\"b\\\n"} 1
"#;
        let descriptions = "took histogram How long.\nup{id} gauge Whether it works.";
        assert_eq!(exposition.text(descriptions), expected);
    }
}
