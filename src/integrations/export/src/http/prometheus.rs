//! Encodes Prometheus remote write 1.0 requests. Performs no I/O.

use crate::{Point, agent_alias};
use elpis_monitor::Value;
use prost::Message;
use std::collections::BTreeMap;

pub(super) const HEADERS: &[(&str, &str)] = &[
    ("Content-Encoding", "snappy"),
    ("Content-Type", "application/x-protobuf"),
    ("X-Prometheus-Remote-Write-Version", "0.1.0"),
];

#[derive(Clone, PartialEq, Message)]
struct WriteRequest {
    #[prost(message, repeated, tag = "1")]
    series: Vec<TimeSeries>,
}

#[derive(Clone, PartialEq, Message)]
struct TimeSeries {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
}

#[derive(Clone, PartialEq, Message)]
struct Label {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(Clone, PartialEq, Message)]
struct Sample {
    #[prost(double, tag = "1")]
    value: f64,
    #[prost(int64, tag = "2")]
    time_ms: i64,
}

/// Returns the request body for numeric points that are sorted by time.
pub(super) fn encode(prefix: &str, points: &[Point]) -> Result<Vec<u8>, String> {
    let mut by_series: BTreeMap<_, Vec<Sample>> = BTreeMap::new();
    for Point { series, sample } in points {
        if let Value::Number(value) = sample.value {
            let time_ms = sample.time.saturating_mul(1000);
            let names = (series.agent.as_str(), agent_alias(series), series.module.as_str(), &series.labels);
            by_series.entry(names).or_default().push(Sample { value, time_ms });
        }
    }
    let metric = format!("{prefix}_module_value");
    let series = by_series.into_iter().map(|((agent, alias, module, tags), samples)| {
        // The protocol requires labels to be sorted by name.
        let labels = [("__name__", metric.as_str()), ("agent", agent), ("alias", alias), ("module", module)];
        let labels =
            labels.into_iter().chain(tags.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        let labels = labels.map(|(name, value)| Label { name: name.to_owned(), value: value.to_owned() });
        TimeSeries { labels: labels.collect(), samples }
    });
    let request = WriteRequest { series: series.collect() }.encode_to_vec();
    // This is Snappy's block format. The protocol forbids the framed one.
    snap::raw::Encoder::new()
        .compress_vec(&request)
        .map_err(|error| format!("cannot compress a request: {error}"))
}
