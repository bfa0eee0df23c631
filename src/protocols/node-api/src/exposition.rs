//! The Prometheus text format, which requires all lines of a metric to form one group.

use std::fmt::{self, Display, Write};

/// Collects samples in any order, and formats them grouped by metric, each with its `HELP` and `TYPE`.
#[derive(Debug)]
pub struct Exposition {
    prefix: &'static str,
    families: Vec<MetricFamily>,
}

/// The samples of one metric.
#[derive(Debug)]
pub struct MetricFamily {
    name: String,
    text: String,
}

impl Exposition {
    /// Creates an empty exposition whose metric names all start with `prefix`.
    pub fn new(prefix: &'static str) -> Exposition {
        Exposition { prefix, families: Vec::new() }
    }

    /// Returns the gauge with this name. `help` is one line of plain text.
    pub fn gauge(&mut self, name: &str, help: &str) -> &mut MetricFamily {
        self.family(name, "gauge", help)
    }

    /// Returns the counter with this name, which must end with `_total`.
    pub fn counter(&mut self, name: &str, help: &str) -> &mut MetricFamily {
        self.family(name, "counter", help)
    }

    /// Returns the histogram with this name. Add its series with [`MetricFamily::add_series`].
    pub fn histogram(&mut self, name: &str, help: &str) -> &mut MetricFamily {
        self.family(name, "histogram", help)
    }

    fn family(&mut self, name: &str, metric_type: &str, help: &str) -> &mut MetricFamily {
        let name = format!("{}{name}", self.prefix);
        let index = self.families.iter().position(|family| family.name == name).unwrap_or_else(|| {
            let text = format!("# HELP {name} {help}\n# TYPE {name} {metric_type}\n");
            self.families.push(MetricFamily { name, text });
            self.families.len() - 1
        });
        &mut self.families[index]
    }
}

impl MetricFamily {
    /// Adds the sample of a metric without labels.
    pub fn set(&mut self, value: impl Display) {
        self.add(&[], value);
    }

    /// Adds a sample with labels.
    pub fn add(&mut self, labels: &[(&str, &str)], value: impl Display) {
        self.add_series("", labels, value);
    }

    /// Adds a sample whose name has a suffix, such as `_bucket`.
    pub fn add_series(&mut self, suffix: &str, labels: &[(&str, &str)], value: impl Display) {
        let escape = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let labels: Vec<String> =
            labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect();
        let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        let _ = writeln!(self.text, "{}{suffix}{labels} {value}", self.name);
    }
}

impl Display for Exposition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.families.iter().try_for_each(|family| f.write_str(&family.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_samples_by_metric_and_escapes_labels() {
        let mut metrics = Exposition::new("x_");
        for disk in ["a", "b\"\\\n"] {
            metrics.gauge("free", "Free space.").add(&[("disk", disk)], 1);
            metrics.counter("errors_total", "Errors.").add(&[("disk", disk), ("on", "read")], 2);
        }
        metrics.gauge("up", "Up.").set(0);
        let expected = r#"# HELP x_free Free space.
# TYPE x_free gauge
x_free{disk="a"} 1
x_free{disk="b\"\\\n"} 1
# HELP x_errors_total Errors.
# TYPE x_errors_total counter
x_errors_total{disk="a",on="read"} 2
x_errors_total{disk="b\"\\\n",on="read"} 2
# HELP x_up Up.
# TYPE x_up gauge
x_up 0
"#;
        assert_eq!(metrics.to_string(), expected);
    }
}
