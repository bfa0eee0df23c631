//! Renders a module's recent history as a sparkline for notifications, using either block characters or
//! coloured table cells, which all email clients display. Performs no I/O.

use elpis_i18n::{decimal, tr};
use elpis_monitor::Status;
use elpis_monitor::alert::AlertPayload;
use elpis_monitor::format::plain_number;
use elpis_monitor::graph::{Graph, Window};

/// Time span of a sparkline, in hours.
const WINDOW_HOURS: i64 = 6;
/// Number of bars. Each covers ten minutes.
const BAR_COUNT: u32 = 36;
/// Number of height levels of a bar.
const LEVELS: u8 = 8;
const BLOCKS: [char; LEVELS as usize] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// Colours for values within and beyond the threshold. Both are legible on white and on black.
const NORMAL_COLOUR: &str = "#7f93a6";
const BREACH_COLOUR: &str = "#d2434f";

/// A small bar chart of a module's recent values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sparkline {
    /// For each bar, its height from 1 to [`LEVELS`] and whether the value breached the threshold. `None`
    /// means no data.
    bars: Vec<Option<(u8, bool)>>,
    /// For each threshold, the level above which its line is drawn.
    thresholds: Vec<u8>,
    /// The lowest and the highest value in English, because the language is set only for sending.
    range: [String; 2],
    /// The unit with its leading space, or empty.
    unit: String,
}

impl Sparkline {
    /// Returns the time window to query for a sparkline that ends at `now` (Unix seconds).
    pub fn window(now: i64) -> Option<Window> {
        // Include the current second, because its sample may be the one that triggered the alert.
        Window::new((now - WINDOW_HOURS * 3600, now + 1), now, BAR_COUNT).ok()
    }

    /// Builds a sparkline from `graph`. Returns `None` if there is too little data to show.
    pub fn from_graph(graph: &Graph, payload: &AlertPayload, now: i64) -> Option<Sparkline> {
        let from = now - WINDOW_HOURS * 3600;
        let bucket_s = WINDOW_HOURS * 3600 / i64::from(BAR_COUNT);
        // An unknown module has had no samples since it stopped reporting, so do not extend its last value to
        // the present.
        let end = if payload.status == Status::Unknown { payload.since } else { now + 1 };
        let buckets: Vec<_> =
            graph.buckets.iter().filter(|point| point.from < end && point.mean.is_finite()).collect();
        let last = buckets.last().filter(|_| buckets.len() > 1)?;
        let thresholds = payload.threshold_bounds();
        let value: f64 = payload.data.parse().unwrap_or(last.mean);
        // Each bar shows the worst value of its ten minutes: the minimum if the current value is below the
        // threshold, otherwise the maximum.
        let is_low = thresholds.first().is_some_and(|threshold| value < *threshold);
        let worst = |min: f64, max: f64| if is_low { min } else { max };
        let extremes =
            buckets.iter().flat_map(|point| [point.min, point.max]).chain(thresholds.iter().copied());
        let (low, high) =
            extremes.fold((f64::MAX, f64::MIN), |(low, high), item| (low.min(item), high.max(item)));
        // Start the scale at zero so that bar heights are proportional, unless that would make all bars look
        // the same.
        let floor = if low >= 0.0 && (low * 2.0 <= high || low == high) { 0.0 } else { low };
        let span = if high > floor { high - floor } else { 1.0 };
        let level = |value: f64| {
            ((value - floor) / span * f64::from(LEVELS)).round().clamp(0.0, f64::from(LEVELS)) as u8
        };
        // Leave room for bars on both sides of a threshold line.
        let line_level = |threshold: f64| level(threshold).clamp(1, LEVELS - 1);
        let bar = |value: f64| match thresholds[..] {
            [threshold] if value < threshold => (level(value).clamp(1, line_level(threshold)), is_low),
            [threshold] => (level(value).max(line_level(threshold) + 1), !is_low),
            _ => (level(value).max(1), false),
        };
        let mut bars = vec![None; BAR_COUNT as usize];
        for point in &buckets {
            let value = worst(point.min, point.max);
            let index = usize::try_from((point.from - from) / bucket_s).unwrap_or(0);
            if let Some(slot) = bars.get_mut(index) {
                *slot = Some(bar(value));
            }
        }
        let unit = payload.extra_macros.get("_dataunit_").filter(|unit| !unit.is_empty());
        let unit = unit.map_or_else(String::new, |unit| format!("\u{a0}{unit}"));
        let (min, max) = buckets
            .iter()
            .fold((f64::MAX, f64::MIN), |(min, max), item| (min.min(item.min), max.max(item.max)));
        let range = [min, max].map(plain_number);
        Some(Sparkline {
            bars,
            thresholds: thresholds.iter().copied().map(line_level).collect(),
            range,
            unit,
        })
    }

    /// Returns the time span and the range of values.
    fn caption(&self) -> String {
        let ([min, max], unit) = (self.range.clone().map(decimal), &self.unit);
        let range = if min == max { min } else { tr!("{min} to {max}") };
        tr!("last {WINDOW_HOURS} h: {range}{unit}")
    }

    /// Renders the sparkline as one line of text.
    pub(crate) fn text(&self) -> String {
        let block = |bar: &Option<(u8, bool)>| {
            let step = bar.and_then(|(level, _)| BLOCKS.get(usize::from(level).checked_sub(1)?));
            step.copied().unwrap_or('·')
        };
        format!("{} {}", self.bars.iter().map(block).collect::<String>(), self.caption())
    }

    /// Renders the sparkline as an HTML table. `escape` escapes the caption for HTML.
    pub(crate) fn html(&self, escape: fn(&str) -> String) -> String {
        let cell = |length: usize, height: u8, colour: Option<&str>| {
            let colour = colour.map_or_else(String::new, |colour| format!(" bgcolor=\"{colour}\""));
            format!("<td colspan=\"{length}\" height=\"{height}\"{colour}></td>")
        };
        // This row of empty cells sets the width of the bars.
        let widths = "<td width=\"7\"></td>".repeat(self.bars.len());
        let mut rows = format!("<tr>{widths}</tr>");
        for step in (0..=LEVELS).rev() {
            if self.thresholds.contains(&step) {
                rows.push_str(&format!("<tr>{}</tr>", cell(self.bars.len(), 1, Some(BREACH_COLOUR))));
            }
            let colour = |bar: &Option<(u8, bool)>| match bar {
                Some((level, is_breach)) if step > 0 && *level >= step => {
                    Some(if *is_breach { BREACH_COLOUR } else { NORMAL_COLOUR })
                }
                _ => None,
            };
            let colours: Vec<Option<&str>> = self.bars.iter().map(colour).collect();
            let cells: String = colours
                .chunk_by(|a, b| a == b)
                .map(|run| cell(run.len(), 5, run.first().copied().flatten()))
                .collect();
            if step > 0 {
                rows.push_str(&format!("<tr>{cells}</tr>"));
            }
        }
        format!(
            "<table cellpadding=\"0\" cellspacing=\"0\" border=\"0\" role=\"presentation\" \
             style=\"border-collapse:collapse;font-size:0;line-height:0;margin-top:4px\">{rows}</table>\
             <span style=\"opacity:.7;font-size:13px\">{}</span>",
            escape(&self.caption())
        )
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use elpis_monitor::graph::GraphBuilder;

    pub(crate) const NOW: i64 = 1_795_000_000;

    pub(crate) fn payload(status: Status, limit: &str, min: &str, max: &str) -> AlertPayload {
        let more = [
            ("_critical_threshold_min_".to_owned(), min.to_owned()),
            ("_critical_threshold_max_".to_owned(), max.to_owned()),
            ("_dataunit_".to_owned(), "%".to_owned()),
        ];
        AlertPayload {
            status,
            threshold: limit.to_owned(),
            extra_macros: more.into(),
            since: NOW - 3600,
            ..AlertPayload::default()
        }
    }

    /// Returns a graph of evenly spaced values.
    pub(crate) fn graph_of(values: &[f64]) -> Graph {
        let window = Sparkline::window(NOW).unwrap();
        let mut fold = GraphBuilder::new(window, None, None);
        let step = WINDOW_HOURS * 3600 / values.len() as i64;
        for (index, value) in (0..).zip(values) {
            fold.push(NOW - WINDOW_HOURS * 3600 + index * step, *value);
        }
        fold.finish(None)
    }

    #[test]
    fn bars_rise_to_threshold() {
        let alert = payload(Status::Critical, "critical at ≥ 90 %", "90", "0");
        let sparkline = Sparkline::from_graph(&graph_of(&[10.0, 50.0, 100.0]), &alert, NOW).unwrap();
        let line_level = "▁".repeat(12) + &"▄".repeat(12) + &"█".repeat(12) + " last 6 h: 10 to 100\u{a0}%";
        assert_eq!(sparkline.text(), line_level);
        let html = sparkline.html(str::to_owned);
        // The threshold line is between the seventh and the eighth level.
        assert_eq!(html.matches(BREACH_COLOUR).count(), 8 + 1, "{html}");
        assert!(html.len() < 4_000 && !html.contains("<img"), "{}", html.len());
    }

    #[test]
    fn renders_low_unknown_and_just_received_values() {
        let low = payload(Status::Critical, "critical below 10 %", "10", "0");
        let sparkline = Sparkline::from_graph(&graph_of(&[40.0, 5.0]), &low, NOW).unwrap();
        assert_eq!((sparkline.bars[0], sparkline.bars[35]), (Some((8, false)), Some((1, true))));
        let unknown = payload(Status::Unknown, "", "90", "0");
        let sparkline = Sparkline::from_graph(&graph_of(&[40.0, 41.0]), &unknown, NOW).unwrap();
        assert!(
            sparkline.thresholds.is_empty() && sparkline.text().contains("······ last"),
            "{}",
            sparkline.text()
        );
        assert_eq!(Sparkline::from_graph(&Graph::default(), &low, NOW), None);
        // The alert fired in the current second.
        let mut fold = GraphBuilder::new(Sparkline::window(NOW).unwrap(), Some((NOW - 30_000, 20.0)), None);
        fold.push(NOW, 95.0);
        let high = AlertPayload {
            data: "95".into(),
            ..payload(Status::Critical, "critical at ≥ 90 %", "90", "0")
        };
        let sparkline = Sparkline::from_graph(&fold.finish(None), &high, NOW).unwrap();
        assert_eq!((sparkline.bars[34], sparkline.bars[35]), (Some((2, false)), Some((8, true))));
        // The outbox may still hold the wording of an earlier release.
        assert_eq!(payload(Status::Critical, "critical from 90 %", "90", "0").threshold_bounds(), [90.0]);
        let changes = payload(Status::Critical, "critical when it rises by 50 % at once", "0", "50");
        assert!(Sparkline::from_graph(&graph_of(&[1.0, 2.0]), &changes, NOW).unwrap().thresholds.is_empty());
    }
}
