//! The stretches of a module's samples that have been imported. Each begins and ends with a sample, so a repeated import
//! finds both what an agent has delivered since and what was too old or unavailable before.

use std::ops::Range;

/// The times of a stretch's first and last sample.
pub type Span = (i64, i64);

/// Returns whether a sample has been imported.
pub fn contains(spans: &[Span], at: i64) -> bool {
    spans.iter().any(|(first, last)| (*first..=*last).contains(&at))
}

/// Returns the parts of a period that remain to be read. One that follows a span includes the span's last sample, whose
/// status continues.
pub fn gaps(spans: &[Span], period: &Range<i64>) -> Vec<Range<i64>> {
    let starts = [i64::MIN].into_iter().chain(spans.iter().map(|span| span.1));
    let ends = spans.iter().map(|span| span.0).chain([i64::MAX]);
    let gaps = starts.zip(ends).map(|(start, end)| start.max(period.start)..end.min(period.end));
    gaps.filter(|gap| !gap.is_empty()).collect()
}

/// Adds a span, and merges it with those that it overlaps.
pub fn add(spans: &mut Vec<Span>, span: Span) {
    spans.push(span);
    spans.sort_unstable();
    spans.dedup_by(|next, kept| {
        let overlaps = next.0 <= kept.1;
        if overlaps {
            kept.1 = kept.1.max(next.1);
        }
        overlaps
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_backfill_leaves_a_gap_that_the_next_import_closes() {
        let mut spans = vec![(50, 60)];
        assert_eq!(gaps(&spans, &(10..100)), [10..50, 60..100]);
        add(&mut spans, (10, 20));
        assert_eq!(gaps(&spans, &(10..100)), [20..50, 60..100]);
        assert!(contains(&spans, 20) && !contains(&spans, 21));
        add(&mut spans, (20, 50));
        assert_eq!(spans, [(10, 60)]);
        assert!(gaps(&spans, &(15..55)).is_empty());
    }
}
