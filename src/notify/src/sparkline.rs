//! Renders a module's recent history as a sparkline for notifications, using either block characters or
//! coloured table cells, which all email clients display. Performs no I/O.

use elpis_monitor::Status;
use elpis_monitor::alert::News;
use elpis_monitor::format::number;
use elpis_monitor::graph::{Graph, Window};

/// Time span of a sparkline, in hours.
const HOURS: i64 = 6;
/// Number of bars. Each covers ten minutes.
const BARS: u32 = 36;
/// Number of height levels of a bar.
const STEPS: u8 = 8;
const BLOCKS: [char; STEPS as usize] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// Colours for values within and beyond the threshold. Both are legible on white and on black.
const USUAL: &str = "#7f93a6";
const BEYOND: &str = "#d2434f";

/// A small bar chart of a module's recent values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Curve {
    /// For each bar, its height from 1 to [`LEVELS`] and whether the value breached the threshold. `None`
    /// means no data.
    bars: Vec<Option<(u8, bool)>>,
    /// For each threshold, the level above which its line is drawn.
    limits: Vec<u8>,
    /// Caption with the time span and the range of values.
    words: String,
}

impl Curve {
    /// Returns the time window to query for a sparkline that ends at `now` (Unix seconds).
    pub fn window(now: i64) -> Option<Window> {
        // Include the current second, because its sample may be the one that triggered the alert.
        Window::new((now - HOURS * 3600, now + 1), now, BARS).ok()
    }

    /// Builds a sparkline from `graph`. Returns `None` if there is too little data to show.
    pub fn of(graph: &Graph, news: &News, now: i64) -> Option<Curve> {
        let from = now - HOURS * 3600;
        let length = HOURS * 3600 / i64::from(BARS);
        // An unknown module has had no samples since it stopped reporting, so do not extend its last value to
        // the present.
        let end = if news.status == Status::Unknown { news.since } else { now + 1 };
        let known: Vec<_> =
            graph.parts.iter().filter(|point| point.from < end && point.mean.is_finite()).collect();
        let last = known.last().filter(|_| known.len() > 1)?;
        let limits = news.bounds();
        let value: f64 = news.data.parse().unwrap_or(last.mean);
        // Each bar shows the worst value of its ten minutes: the minimum if the current value is below the
        // threshold, otherwise the maximum.
        let is_low = limits.first().is_some_and(|limit| value < *limit);
        let worst = |min: f64, max: f64| if is_low { min } else { max };
        let all = known.iter().flat_map(|point| [point.min, point.max]).chain(limits.iter().copied());
        let (low, high) = all.fold((f64::MAX, f64::MIN), |(low, high), one| (low.min(one), high.max(one)));
        // Start the scale at zero so that bar heights are proportional, unless that would make all bars look
        // the same.
        let floor = if low >= 0.0 && (low * 2.0 <= high || low == high) { 0.0 } else { low };
        let span = if high > floor { high - floor } else { 1.0 };
        let steps = |value: f64| {
            ((value - floor) / span * f64::from(STEPS)).round().clamp(0.0, f64::from(STEPS)) as u8
        };
        // Leave room for bars on both sides of a threshold line.
        let line = |limit: f64| steps(limit).clamp(1, STEPS - 1);
        let bar = |value: f64| match limits[..] {
            [limit] if value < limit => (steps(value).clamp(1, line(limit)), is_low),
            [limit] => (steps(value).max(line(limit) + 1), !is_low),
            _ => (steps(value).max(1), false),
        };
        let mut bars = vec![None; BARS as usize];
        for point in &known {
            let value = worst(point.min, point.max);
            let at = usize::try_from((point.from - from) / length).unwrap_or(0);
            if let Some(place) = bars.get_mut(at) {
                *place = Some(bar(value));
            }
        }
        let unit = news.more.get("_dataunit_").filter(|unit| !unit.is_empty());
        let unit = unit.map_or_else(String::new, |unit| format!("\u{a0}{unit}"));
        let (min, max) =
            known.iter().fold((f64::MAX, f64::MIN), |(min, max), one| (min.min(one.min), max.max(one.max)));
        let range = if min == max { number(min) } else { format!("{} to {}", number(min), number(max)) };
        let words = format!("last {HOURS} h: {range}{unit}");
        Some(Curve { bars, limits: limits.iter().copied().map(line).collect(), words })
    }

    /// Renders the sparkline as one line of text.
    pub(crate) fn text(&self) -> String {
        let block = |bar: &Option<(u8, bool)>| {
            let step = bar.and_then(|(steps, _)| BLOCKS.get(usize::from(steps).checked_sub(1)?));
            step.copied().unwrap_or('·')
        };
        format!("{} {}", self.bars.iter().map(block).collect::<String>(), self.words)
    }

    /// Renders the sparkline as an HTML table. `escape` escapes the caption for HTML.
    pub(crate) fn html(&self, escaped: fn(&str) -> String) -> String {
        let cell = |length: usize, height: u8, colour: Option<&str>| {
            let colour = colour.map_or_else(String::new, |colour| format!(" bgcolor=\"{colour}\""));
            format!("<td colspan=\"{length}\" height=\"{height}\"{colour}></td>")
        };
        // This row of empty cells sets the width of the bars.
        let widths = "<td width=\"7\"></td>".repeat(self.bars.len());
        let mut rows = format!("<tr>{widths}</tr>");
        for step in (0..=STEPS).rev() {
            if self.limits.contains(&step) {
                rows.push_str(&format!("<tr>{}</tr>", cell(self.bars.len(), 1, Some(BEYOND))));
            }
            let colour = |bar: &Option<(u8, bool)>| match bar {
                Some((steps, is_beyond)) if step > 0 && *steps >= step => {
                    Some(if *is_beyond { BEYOND } else { USUAL })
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
            escaped(&self.words)
        )
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use elpis_monitor::graph::Fold;

    pub(crate) const NOW: i64 = 1_795_000_000;

    pub(crate) fn news(status: Status, limit: &str, min: &str, max: &str) -> News {
        let more = [
            ("_critical_threshold_min_".to_owned(), min.to_owned()),
            ("_critical_threshold_max_".to_owned(), max.to_owned()),
            ("_dataunit_".to_owned(), "%".to_owned()),
        ];
        News { status, limit: limit.to_owned(), more: more.into(), since: NOW - 3600, ..News::default() }
    }

    /// Returns a graph of evenly spaced values.
    pub(crate) fn ran(values: &[f64]) -> Graph {
        let window = Curve::window(NOW).unwrap();
        let mut fold = Fold::new(window, None, None);
        let step = HOURS * 3600 / values.len() as i64;
        for (at, value) in (0..).zip(values) {
            fold.take(NOW - HOURS * 3600 + at * step, *value);
        }
        fold.end(None)
    }

    #[test]
    fn bars_show_the_way_to_the_limit() {
        let news = news(Status::Critical, "critical from 90 %", "90", "0");
        let curve = Curve::of(&ran(&[10.0, 50.0, 100.0]), &news, NOW).unwrap();
        let line = "▁".repeat(12) + &"▄".repeat(12) + &"█".repeat(12) + " last 6 h: 10 to 100\u{a0}%";
        assert_eq!(curve.text(), line);
        let html = curve.html(str::to_owned);
        // The threshold line is between the seventh and the eighth level.
        assert_eq!(html.matches(BEYOND).count(), 8 + 1, "{html}");
        assert!(html.len() < 4_000 && !html.contains("<img"), "{}", html.len());
    }

    #[test]
    fn what_is_too_low_silent_or_new_is_shown_as_it_is() {
        let low = news(Status::Critical, "critical below 10 %", "10", "0");
        let curve = Curve::of(&ran(&[40.0, 5.0]), &low, NOW).unwrap();
        assert_eq!((curve.bars[0], curve.bars[35]), (Some((8, false)), Some((1, true))));
        let silent = news(Status::Unknown, "", "90", "0");
        let curve = Curve::of(&ran(&[40.0, 41.0]), &silent, NOW).unwrap();
        assert!(curve.limits.is_empty() && curve.text().contains("······ last"), "{}", curve.text());
        assert_eq!(Curve::of(&Graph::default(), &low, NOW), None);
        // The alert fired in the current second.
        let mut fold = Fold::new(Curve::window(NOW).unwrap(), Some((NOW - 30_000, 20.0)), None);
        fold.take(NOW, 95.0);
        let high = News { data: "95".into(), ..news(Status::Critical, "critical from 90 %", "90", "0") };
        let curve = Curve::of(&fold.end(None), &high, NOW).unwrap();
        assert_eq!((curve.bars[34], curve.bars[35]), (Some((2, false)), Some((8, true))));
        let changes = news(Status::Critical, "critical when it rises by 50 % at once", "0", "50");
        assert!(Curve::of(&ran(&[1.0, 2.0]), &changes, NOW).unwrap().limits.is_empty());
    }
}
